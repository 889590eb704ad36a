// How the value of a field looks, and how typed text becomes one.

import { h } from "../../../lib/dom.js";
import { fitsTextArea, parseNumber, parseTime } from "../../../lib/exact.js";
import { dateTime, duration, indented, packed } from "../../../lib/formats.js";
import { membersOf } from "../../../lib/schema.js";
import { coloured } from "../../../ui/value.js";

/** Characters of a value that the grid gets. Its column shows fewer. */
const MAX_CELL = 120;

/** @param {Column | undefined} column */
export const isNumeric = (column) => ["integer", "number", "decimal"].includes(column?.type ?? "");

/**
 * A string without its quotes, and any other value as JSON.
 * @param {string} json @returns {string}
 */
export const plain = (json) => (json.startsWith('"') ? JSON.parse(json) : json);

/**
 * The time of day that a steady time stands for. Null if it is none that a calendar can show.
 * @param {Table} table @param {string} json
 */
export function timeOfSteady({ schema }, json) {
  const ms = schema.time_ms + Number(json) - schema.steady_ms;
  return /^\d+$/.test(json) && schema.time_ms > 0 && ms > 0 && ms < Date.UTC(10000, 0) ? ms : null;
}

/** @param {number} ms */
export function relative(ms) {
  const seconds = (ms - Date.now()) / 1000;
  return seconds < 0 ? `${duration(-seconds)} ago` : `in ${duration(seconds)}`;
}

/**
 * Quotes show what would be invisible, and tell the text "null" from null.
 * @param {string} json
 */
export const textOfCell = (json) => (/^$|^null$|^["\s]|\s$|[\n\t]/.test(plain(json)) ? json : plain(json));

/**
 * A value in one line.
 * @param {Table} table @param {Column | undefined} column @param {string | undefined} json @returns {Child}
 */
export function cell(table, column, json) {
  if (json === undefined) return null;
  if (json === "null") return h("span", "null", "null");
  const time = column?.type === "steady" ? timeOfSteady(table, json) : null;
  if (time !== null) return [dateTime(time), h("span", "hint", ` ${relative(time)}`)];
  if (!json.startsWith('"')) return [coloured(json.slice(0, MAX_CELL)), json.length > MAX_CELL && "…"];
  const value = plain(json);
  const [, day, hour] = (column?.type === "date-time" && /^([\d-]{10})T([\d:.]+)Z$/.exec(value)) || [];
  if (day) return [`${day} ${hour.replace(/\.0+$/, "")}`, h("span", "hint", " UTC")];
  const text = textOfCell(json);
  return [text.slice(0, MAX_CELL), text.length > MAX_CELL && "…"];
}

/**
 * A key with the names of its fields. One that does not fit the table stays as it is.
 * @param {Table} table @param {string} key
 */
export function namedKey(table, key) {
  const values = key.startsWith("[") ? membersOf(key) : [];
  const fits = values.length > 0 && values.length === table.key.length;
  return fits ? table.key.map((name, at) => `${name} = ${values[at]}`).join(", ") : key;
}

/**
 * A string that a text area would change is edited as JSON.
 * @param {Column} column @param {string} json @returns {Column}
 */
export const columnToEdit = (column, json) =>
  column.type === "string" && !fitsTextArea(plain(json)) ? { ...column, type: "json" } : column;

/**
 * The text with which a field is edited.
 * @param {Column} column @param {string} json
 */
export function editable(column, json) {
  if (json === "null") return "";
  if (column.type === "steady") return `${json} ms`;
  return column.type === "json" ? (indented(json) ?? json) : plain(json);
}

/**
 * A steady time, from a date and time or from its own number with `ms`. A bare number could be meant as a year.
 * @param {Table} table @param {string} text
 */
export function steadyOf({ schema }, text) {
  const [own, ms] = [/^(\d+) ?ms$/.exec(text)?.[1], parseTime(text)];
  if (own) return String(BigInt(own));
  if (ms !== null && !schema.time_ms)
    throw new Error("The steady clock starts with the first command. Until then, give milliseconds such as 5000 ms.");
  return ms === null ? null : String(ms - schema.time_ms + schema.steady_ms);
}

/**
 * The fields whose timers a write would make due.
 * @param {Table} table @param {Row} row @param {Row | null} base
 */
export function dueTimers(table, row, base) {
  const fields = Object.values(table.indexes).flatMap(({ timer, fields }) => (timer ? fields.slice(0, 1) : []));
  const { steady_ms: steady, time_ms: time } = table.schema;
  return fields.filter((name) => {
    const json = row.get(name) ?? "null";
    if (json === "null" || json === base?.get(name)) return false;
    if (json.startsWith('"')) return (parseTime(plain(json)) ?? Infinity) <= Date.now();
    return Number(json) <= steady + (time ? Date.now() - time : 0);
  });
}

/**
 * The JSON for what the user has typed. The module checks ranges and the formats of strings.
 * @param {Table} table @param {Column} column @param {string} typed
 */
export function jsonOfText(table, { name, type }, typed) {
  const text = typed.trim();
  /** @param {string | null | false} json @param {string} expected */
  const checked = (json, expected) => {
    if (!json) throw new Error(`The field ${name} needs ${expected}.`);
    return json;
  };
  switch (type) {
    case "string":
      return JSON.stringify(typed);
    case "integer":
      return checked(/^[+-]?\d+$/.test(text) && String(BigInt(text)), "a whole number");
    case "number":
      return checked(parseNumber(text), "a decimal number");
    case "boolean":
      return checked(["true", "false"].includes(text) && text, "true or false");
    case "steady": {
      const steady = checked(
        steadyOf(table, text),
        `a date and time that exist, such as ${EXAMPLES.steady}, or steady milliseconds such as 5000 ms`,
      );
      return checked(!steady.startsWith("-") && steady, "a time after the start of the steady clock");
    }
    case "date-time":
      return checked(
        parseTime(text) !== null && JSON.stringify(text),
        `a date and time that exist, such as ${EXAMPLES[type]}`,
      );
    case "json":
      return checked(packed(text), "valid JSON");
    default:
      return JSON.stringify(text);
  }
}

/** @type {Record<string, string>} */
export const EXAMPLES = {
  decimal: "19.90",
  "date-time": "2030-01-31T12:00:00Z",
  steady: "2030-01-31 12:00",
};
