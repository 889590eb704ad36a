// One row with all of its values, beside the grid.

import * as calls from "../../../lib/calls.js";
import { fill, h, patch, view } from "../../../lib/dom.js";
import { parseTime } from "../../../lib/exact.js";
import { dateTime, indented } from "../../../lib/formats.js";
import { refresh } from "../../../lib/time.js";
import { lastingProblem } from "../../../ui/live.js";
import { asCommand, button, copyButton, empty, loading, notice } from "../../../ui/parts.js";
import { block } from "../../../ui/value.js";
import { cell, namedKey, plain, relative, timeOfSteady } from "./cells.js";
import { deleteRow, editRow } from "./edit.js";
import { jsonOfRow, readRow, rowChanges } from "./source.js";

/** @param {Table} table @param {string} name @param {string} json */
function valueOfField(table, name, json) {
  const column = table.columns.find((it) => it.name === name);
  const [nested, text] = [json !== "null" && indented(json), plain(json)];
  if (nested) return block(nested, name, "json");
  if (text.length > 100 || text.includes("\n")) return block(text, name);
  const steady = column?.type === "steady" ? timeOfSteady(table, json) : null;
  const time = column?.type === "date-time" ? parseTime(text) : null;
  return [
    h("p", "whole", cell(table, column, json)),
    steady !== null && h("p", "hint", `${json} ms of the steady clock`),
    time !== null && h("p", "hint", `${dateTime(time)} local time, ${relative(time)}`),
  ];
}

/** @param {Table} table @param {string} name @param {() => string} read Returns the present JSON. */
const field = (table, name, read) =>
  h(
    "div",
    "",
    h(
      "dt",
      "",
      h("strong", "", name),
      h("span", "", table.columns.find((column) => column.name === name)?.type ?? "not in this version"),
      copyButton(() => plain(read()), name),
    ),
    h("dd", "", valueOfField(table, name, read())),
  );

/** @param {Table} table @param {string} key @param {() => void} close */
export const rowPanel = (table, key, close) =>
  view("row-panel stack", (signal, element) => {
    const [trouble, actions, content] = [h("div"), h("div", "bar"), h("div", "stack", loading())];
    /**
     * The buttons outlast updates, so they must read the row when they are pressed.
     * @type {TaggedRow | null}
     */
    let seen = null;
    const draw = () => {
      const row = seen?.row;
      patch(
        actions,
        row && [
          button("Edit", () => seen && editRow(table, seen, () => {}), { kind: "primary" }),
          button("Edit as JSON", () => seen && editRow(table, seen, () => {}, true)),
          button("Delete", () => seen && deleteRow(table, seen, () => signal.aborted || close()), {
            kind: "destructive",
          }),
          copyButton(() => (seen ? jsonOfRow(seen.row) : ""), "the row"),
        ],
      );
      const names = [...new Set([...table.columns.map((it) => it.name), ...(row?.keys() ?? [])])];
      const fields = names
        .filter((name) => row?.has(name))
        .map((name) => field(table, name, () => seen?.row.get(name) ?? "null"));
      patch(
        content,
        row?.has("$v") && notice("plain", "This row still has an older version of the table, and is shown as stored."),
        row?.has("$damaged") && notice("warn", "This row is not a JSON object. Replace it or delete it."),
        row ? h("dl", "", fields) : empty("There is no such row", h("p", "", "It may have been deleted.")),
      );
    };
    refresh(signal, rowChanges, async () => {
      try {
        seen = await readRow(table, key, signal);
        fill(trouble);
        draw();
        return true;
      } catch (error) {
        patch(trouble, lastingProblem(error));
        if (!seen) fill(content);
        return false;
      }
    });
    Object.assign(element, { role: "region", ariaLabel: "Row", tabIndex: -1 });
    element.addEventListener("keydown", (event) => event.key === "Escape" && close());
    return [
      h(
        "div",
        "row-title",
        h("h3", "data", namedKey(table, key)),
        button("Close", close, { kind: "quiet", name: "Close the row" }),
      ),
      actions,
      trouble,
      content,
      asCommand(calls.taggedRow(table, key)),
    ];
  });
