// Adding, changing and deleting a row. Each write carries the tag of the row that the user has seen.

import { ApiError, send } from "../../../lib/api.js";
import { fromText } from "../../../lib/bytes.js";
import * as calls from "../../../lib/calls.js";
import { h } from "../../../lib/dom.js";
import { jsonText } from "../../../lib/exact.js";
import { dateTime, indented, packed } from "../../../lib/formats.js";
import { choicesOf, objectOf, resolved, sampleOf } from "../../../lib/schema.js";
import { ask } from "../../../ui/ask.js";
import { input, setText, textOf } from "../../../ui/form.js";
import { notice, prose } from "../../../ui/parts.js";
import { diffView } from "../../../ui/value.js";
import { columnToEdit, dueTimers, EXAMPLES, editable, jsonOfText, namedKey, timeOfSteady } from "./cells.js";
import { jsonOfRow, keyOfRow, noteRowWrite, readRow } from "./source.js";

const NO_FUNCTION = "No function of the service runs. Indexes and timers are updated.";

/**
 * Whether a write has had no effect because its tag does not match.
 * @param {unknown} error
 */
const isConflict = (error) => error instanceof ApiError && error.moduleCode === 10 && error.outcome !== "unknown";

/**
 * Controls for some fields of a row. `show` fills those that the user has not touched. `apply` writes the touched ones into
 * a row, so that all others keep their exact JSON.
 * @typedef {{ element: HTMLElement, show: (row: Row) => void, apply: (row: Row) => void }} Editor
 */

/** @param {Table} table @param {Column} listed @param {Row | null} base @returns {Editor} */
function fieldEditor(table, listed, base) {
  const column = columnToEdit(listed, base?.get(listed.name) ?? "null");
  const { name, type, nullable, required } = column;
  const declared = resolved(table.schema, table.row).properties?.[name] ?? {};
  const choices = type === "json" ? null : choicesOf(resolved(table.schema, declared))?.filter((it) => it !== null);
  const [isKey, first] = [table.key.includes(name), editable(column, base?.get(name) ?? "null")];
  const element = input({
    name: `field-${name}`,
    label: name,
    type:
      type === "json" || first.length > 60 || /[\r\n]/.test(first) ? "textarea" : type === "string" ? "line" : "text",
    isData: type === "string",
    options: choices ? ["", ...choices.map(String)].map((it) => [it, it]) : undefined,
    hint: [isKey ? `${type}, key` : type, declared.description && [" · ", prose(declared.description)]],
  });
  const control = /** @type {HTMLInputElement} */ (element.children[1]);
  const isNull = h("input", { type: "checkbox", "aria-label": `${name} is null` });
  if (nullable) element.append(h("label", "null", isNull, "null"));
  element.classList.add("column");
  const example = type === "json" ? sampleOf(table.schema, declared) : EXAMPLES[type];
  const fallback = required || nullable || base ? undefined : declared.default;
  control.placeholder = fallback === undefined ? (example ? `e.g. ${example}` : "") : `Default: ${jsonText(fallback)}`;
  if (isKey && base) control[choices ? "disabled" : "readOnly"] = true;
  isNull.disabled = isKey && Boolean(base);
  control.addEventListener("input", () => {
    isNull.checked = control.value === "" && type !== "string";
  });
  isNull.addEventListener("input", () => {
    if (isNull.checked) control.value = "";
  });

  const state = () => JSON.stringify([textOf(control), nullable && isNull.checked]);
  let untouched = state();
  return {
    element,
    show(row) {
      if (state() !== untouched) return;
      const json = row.get(name) ?? "null";
      const time = type === "steady" && !isKey ? timeOfSteady(table, json) : null;
      setText(control, time === null ? editable(column, json) : dateTime(time));
      isNull.checked = json === "null";
      untouched = state();
    },
    apply(row) {
      if (state() === untouched && (base || !(required || isKey))) return;
      row.set(name, nullable && isNull.checked ? "null" : jsonOfText(table, column, textOf(control)));
    },
  };
}

/** @param {Table} table @returns {Editor} */
function jsonEditor(table) {
  const element = input({ name: "row", label: "The row as JSON", type: "textarea" });
  const area = /** @type {HTMLTextAreaElement} */ (element.children[1]);
  let untouched = "";
  /** @type {Row} */
  let shown = new Map();
  return {
    element,
    show(row) {
      if (area.value !== untouched) return;
      area.value = (row.size ? indented(jsonOfRow(row)) : sampleOf(table.schema, table.row)) ?? "";
      [untouched, shown] = [area.value, row];
    },
    apply(row) {
      const json = packed(area.value);
      if (!json?.startsWith("{")) throw new Error("The row must be one valid JSON object.");
      const typed = objectOf(json);
      for (const name of shown.keys()) if (!typed.has(name)) row.delete(name);
      for (const [name, value] of typed) if (value !== packed(shown.get(name) ?? "")) row.set(name, value);
    },
  };
}

/**
 * @param {Table} table @param {TaggedRow | null} seen Null adds a row. @param {(key: string) => void} onSaved
 * @param {boolean} asJson A row that is damaged or of an older version does not have the fields of the form.
 */
export function editRow(table, seen, onSaved, asJson = Boolean(seen?.row.has("$v") || seen?.row.has("$damaged"))) {
  let [base, tag] = [seen?.row ?? null, seen?.tag ?? null];
  const editors = asJson ? [jsonEditor(table)] : table.columns.map((it) => fieldEditor(table, it, base));
  for (const it of editors) it.show(base ?? new Map());
  const edited = () => {
    const row = new Map(base);
    for (const it of editors) it.apply(row);
    if (base && keyOfRow(table, row) !== keyOfRow(table, base))
      throw new Error("The key of a row cannot change. Add a new row, and delete this one.");
    return row;
  };
  /**
   * Puts the edits on top of the present row, and says what has happened to it.
   * @param {string} key
   */
  const rebase = async (key) => {
    const before = base;
    if (!before) return "a row with this key exists already.";
    const present = await readRow(table, key);
    if (!present) return "the row was deleted meanwhile.";
    const names = new Set([...present.row.keys(), ...before.keys()]);
    const moved = [...names].filter((it) => present.row.get(it) !== before.get(it));
    [base, tag] = [present.row, present.tag];
    for (const it of editors) it.show(base);
    form.dispatchEvent(new Event("input"));
    return (
      `${moved.join(", ") || "the row"} changed meanwhile. The form now has your edits on top of the present row. ` +
      "Check the difference, and save again."
    );
  };
  const form = ask({
    title: base ? `Edit a row of ${table.name}` : `Add a row to ${table.name}`,
    kind: "drawer",
    content: [editors.map((it) => it.element), h("p", "hint", NO_FUNCTION)],
    preview() {
      const [before, after] = [base && jsonOfRow(base), jsonOfRow(edited())];
      const due = dueTimers(table, edited(), base);
      return [
        before && before !== after && diffView(fromText(before), fromText(after)),
        due.length > 0 &&
          notice(
            "warn",
            `The time in ${due.join(" and ")} has passed, so its timer runs at once. It may change or delete the row.`,
          ),
      ];
    },
    typed: () => (dueTimers(table, edited(), base).length ? "now" : ""),
    calls: () => [calls.putRow(table, jsonOfRow(edited().set("$tag", JSON.stringify(tag))))],
    submit: base ? "Save row" : "Add row",
    isEditor: true,
    async send(put) {
      const key = keyOfRow(table, edited());
      await send(put).catch(async (error) => {
        throw isConflict(error) ? new Error(`Nothing was written: ${await rebase(key)}`) : error;
      });
      return key;
    },
    done(key) {
      noteRowWrite();
      onSaved(key);
      return seen ? "The row is saved." : "The row is added.";
    },
  });
}

/** @param {Table} table @param {TaggedRow} seen @param {() => void} onDeleted */
export function deleteRow(table, { row, tag }, onDeleted) {
  const key = keyOfRow(table, row);
  ask({
    title: `Delete a row of ${table.name}`,
    content: [
      h("p", "data", namedKey(table, key)),
      h("p", "", `Only an export or a backup can bring it back. ${NO_FUNCTION}`),
    ],
    calls: () => [calls.deleteRow(table, key, tag)],
    submit: "Delete row",
    isDangerous: true,
    send: (removal) =>
      send(removal).catch((error) => {
        if (!isConflict(error)) throw error;
        throw new Error("Nothing was deleted: the row has changed meanwhile. Close this to see it.");
      }),
    done() {
      noteRowWrite();
      onDeleted();
      return "The row is deleted.";
    },
  });
}
