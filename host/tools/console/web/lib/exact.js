// Reads input as it is written, or refuses it. JavaScript's own parsers round numbers and move dates without a word.

import { escaped, randomId } from "./bytes.js";

/** Begins a string that stands for a number. No input can contain it. */
const MARK = randomId();
const MARKED = new RegExp(`"${MARK}([^"]*)"`, "g");

/** A double keeps every number of up to 15 digits. @param {string} number */
const isKept = (number) => String(Number(number)) === number || /^-?[\d.]{1,15}$/.test(number);

/**
 * As `JSON.parse`, but a number that would be rounded becomes a value that only `jsonText` can show.
 * @param {string} text
 */
export const parseJson = (text) =>
  JSON.parse(
    text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g, (token) =>
      token.startsWith('"') || isKept(token) ? token : `"${MARK}${token}"`,
    ),
  );

/** @param {unknown} value From `parseJson`. @param {number} [indent] */
export const jsonText = (value, indent) => JSON.stringify(value, null, indent).replace(MARKED, "$1");

/**
 * The JSON of a decimal number, with all its digits. Null for anything else, such as `0x10`.
 * @param {string} text
 */
export function parseNumber(text) {
  const [, sign, whole, fraction = "", power = ""] = /^([+-]?)(?=\.?\d)(\d*)(\.\d+)?(e[+-]?\d+)?$/i.exec(text) ?? [];
  if (whole === undefined || !Number.isFinite(Number(text))) return null;
  return `${sign === "-" ? sign : ""}${BigInt(whole)}${fraction}${power}`;
}

/**
 * Milliseconds since 1970, for a date with a time of day. Without a zone it is local. Null unless that time exists.
 * @param {string} text
 */
export function parseTime(text) {
  const [, day, minute, second = ":00", fraction = "", zone = ""] =
    /^(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d)(?:(:\d\d)(\.\d+)?)? ?(Z|UTC|[+-]\d\d:\d\d)?$/i.exec(text) ?? [];
  const written = `${day}T${minute}${second}`;
  const inUtc = new Date(`${written}Z`);
  if (Number.isNaN(inUtc.getTime()) || !inUtc.toISOString().startsWith(written)) return null;
  const time = new Date(written + fraction + zone.replace(/^(z|utc)$/i, "Z"));
  // The clocks skip an hour in spring.
  const isSkipped = !zone && (time.getHours() !== inUtc.getUTCHours() || time.getMinutes() !== inUtc.getUTCMinutes());
  return isSkipped || Number.isNaN(time.getTime()) ? null : time.getTime();
}

/**
 * Refuses a name that would look like another one.
 * @param {string} text @param {string} what
 */
export function parseName(text, what = "The name") {
  if (text !== text.trim()) throw new Error(`${what} begins or ends with a space. Remove it.`);
  if (escaped(text) !== text || /(?! )[\s\u00ad\u2060]/.test(text))
    throw new Error(`${what} has an invisible character. Type it again.`);
  return text;
}

/**
 * One key, or a prefix with `*` after it.
 * @param {string} text
 */
export function parseKeys(text) {
  if (parseName(text, "The key or prefix").slice(0, -1).includes("*"))
    throw new Error("A * stands for other characters only at the end.");
  parseName(text.replace(/\*$/, ""), "The prefix");
  return text;
}

/**
 * The prefix of a rule. With the `*` of a role's keys, it would match no key that the user means.
 * @param {string} text
 */
export function parsePrefix(text) {
  if (text.endsWith("*")) throw new Error("Write the prefix without a * after it.");
  return parseName(text, "The prefix");
}

/**
 * The subject of an end user. With a colon, the text is the whole caller, as a service shows it.
 * @param {string} text @param {string} prefix The one for which the user may act.
 */
export function parseSubject(text, prefix) {
  if (!parseName(text, "The end user").includes(":")) return text;
  if (text.startsWith(`${prefix}:`) && text !== `${prefix}:`) return text.slice(prefix.length + 1);
  throw new Error(
    `You can act only for end users whose names begin with ${prefix}:. ` +
      `Write ${prefix}:${text} if the colon is a part of the subject.`,
  );
}

/**
 * Whether all lines end as on Windows.
 * @param {string} text
 */
export const isCrlf = (text) => text.includes("\r\n") && !/[\r\n]/.test(text.replaceAll("\r\n", ""));

/**
 * A text area turns each CR into LF, so it can give back only text with one kind of line end.
 * @param {string} text
 */
export const fitsTextArea = (text) => !text.includes("\0") && (!text.includes("\r") || isCrlf(text));
