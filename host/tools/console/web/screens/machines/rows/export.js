// Downloads rows as lines of JSON.

import { request } from "../../../lib/api.js";
import * as calls from "../../../lib/calls.js";
import { download, h } from "../../../lib/dom.js";
import { counted, size } from "../../../lib/formats.js";
import { commandLines } from "../../../lib/shell.js";
import { ask } from "../../../ui/ask.js";
import { copyable } from "../../../ui/parts.js";
import { MAX_DOWNLOAD } from "../../backup.js";
import { fetchRows, jsonOfRow } from "./source.js";

const LAST_LINE = '{"end":true}\n';

/** @param {Blob} file */
function expectFits(file) {
  if (file.size > MAX_DOWNLOAD)
    throw new Error(
      `The export has more than ${size(MAX_DOWNLOAD)}, which is too much for a browser. Use the command.`,
    );
}

/** @param {Call} call @param {AbortSignal} signal @param {(text: string) => void} progress */
export async function whole(call, signal, progress) {
  /** @param {Response} response */
  const read = async (response) => {
    const reader = response.body?.getReader();
    /** @type {BlobPart[]} */
    const parts = [];
    for (let bytes = 0; bytes <= MAX_DOWNLOAD; ) {
      const piece = (await reader?.read())?.value;
      if (!piece) break;
      parts.push(piece);
      bytes += piece.length;
      progress(`${size(bytes)} read`);
    }
    return new Blob(parts);
  };
  const file = await request(call, read, { signal });
  expectFits(file);
  if ((await file.slice(-LAST_LINE.length).text()) !== LAST_LINE)
    throw new Error("The export has ended early, so nothing was saved. The node's log has the cause.");
  return file;
}

/** @param {Table} table @param {RowSelection} selection @param {AbortSignal} signal @param {(text: string) => void} progress */
async function matching(table, selection, signal, progress) {
  for (let [file, count, after] = [new Blob(), 0, ""]; ; ) {
    const { rows, next } = await fetchRows(calls.rows(table, { ...selection, after }, 1000), signal);
    file = new Blob([file, rows.map((it) => `${jsonOfRow(it).replace(/[\r\n]/g, " ")}\n`).join("")]);
    expectFits(file);
    count += rows.length;
    progress(`${counted(count, "row")} read`);
    if (!next) return file;
    after = next;
  }
}

/** @param {Table} table @param {RowSelection} selection */
export function exportRows(table, selection) {
  /** @type {[string, string][]} */
  const options = [
    ["table", `The table ${table.name}`],
    ["all", `All tables of ${table.machine}`],
  ];
  if (selection.where?.length) options.unshift(["matching", "The rows that match the filters"]);
  ask({
    title: "Export rows",
    fields: [{ name: "scope", label: "What to export", options }],
    preview: ({ scope }) => [
      h(
        "p",
        "",
        scope === "matching"
          ? "One line of JSON for each row. The rows are read page by page, so they are not all from one moment."
          : "Lines of JSON with the schema, the rows and the counters at one moment. rkv machine import reads the file.",
      ),
      h(
        "div",
        "commands",
        h("p", "hint", `For a spreadsheet, this command saves all rows of ${table.name} as CSV:`),
        copyable(commandLines(calls.exportCsv(table)).rkv ?? "", "the command for CSV"),
      ),
    ],
    calls: ({ scope }) => [
      scope === "matching"
        ? calls.exportMatching(table, selection)
        : calls.exportTables(table.machine, scope === "table" ? table.name : undefined),
    ],
    submit: "Export",
    async run({ scope }, signal, progress, [call]) {
      const file = await (scope === "matching"
        ? matching(table, selection, signal, progress)
        : whole(call, signal, progress));
      download(call.saveAs ?? "rows.ndjson", [file]);
      return `Downloaded ${call.saveAs}, ${size(file.size)}.`;
    },
    done: (text) => text,
  });
}
