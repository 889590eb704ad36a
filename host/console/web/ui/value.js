// Shows a value, and the difference between two.

import { readable, toPlain, toText } from "../lib/bytes.js";
import { diff } from "../lib/diff.js";
import { fill, h } from "../lib/dom.js";
import { counted, hexDump, indented, protobuf, size } from "../lib/formats.js";

/** Characters that are drawn. A browser takes seconds to lay out more. */
const MAX_SHOWN = 256 << 10;

/** Of a diff: unchanged lines around a change, and all lines. */
const [CONTEXT, MAX_LINES] = [3, 400];

/**
 * Whether all lines end as on Windows.
 * @param {string} text
 */
export const isCrlf = (text) => text.includes("\r\n") && !/[\r\n]/.test(text.replaceAll("\r\n", ""));

/**
 * Each returns null for bytes that it cannot show.
 * @type {Record<string, (bytes: Bytes) => string | null>}
 */
const FORMATS = {
  Text: (bytes) => readable(isCrlf(bytes) ? bytes.replaceAll("\r", "") : bytes),
  JSON: (bytes) => indented(toText(bytes) ?? ""),
  Hex: (bytes) => hexDump(bytes.slice(0, MAX_SHOWN)),
  Protobuf: (bytes) => protobuf(bytes),
};

/** @param {Bytes} bytes */
function bestFormat(bytes) {
  if (FORMATS.JSON(bytes)) return "JSON";
  if (toPlain(bytes.replaceAll("\r", "")) !== null) return "Text";
  if (protobuf(bytes)) return "Protobuf";
  return toText(bytes) === null ? "Hex" : "Text";
}

/** @param {string} text @param {string} label @param {string} kind */
export const block = (text, label, kind = "") =>
  h(
    "pre",
    { class: `value ${kind}`, tabindex: 0, role: "group", "aria-label": label },
    text.slice(0, MAX_SHOWN) || h("span", "hint", "(empty)"),
    text.length > MAX_SHOWN && h("span", "hint", `\n… only the first ${size(MAX_SHOWN)} of the text are shown`),
  );

/** @param {Bytes} bytes @param {string} label @param {{ format?: string }} choice Outlives the element, so that an update keeps the format. */
export function valueView(bytes, label, choice = {}) {
  const content = h("div");
  const buttons = Object.keys(FORMATS).map((name) =>
    h("button", { type: "button", click: () => show(Object.assign(choice, { format: name }).format) }, name),
  );
  /** @param {string} format */
  const show = (format) => {
    for (const it of buttons) it.ariaPressed = String(it.textContent === format);
    const text = FORMATS[format](bytes);
    fill(
      content,
      text === null
        ? h(
            "p",
            "value hint",
            `This is not ${format === "JSON" ? "an object or array of JSON" : "a protobuf message"}.`,
          )
        : block(text, label, format === "Hex" ? "unwrapped" : ""),
    );
  };
  show(choice.format ?? bestFormat(bytes));
  const switcher = h(
    "div",
    { class: "switcher", role: "group", "aria-label": `Format of the ${label.toLowerCase()}` },
    buttons,
  );
  return h(
    "div",
    "stack",
    h("div", "bar", switcher, isCrlf(bytes) && h("span", "hint", "Lines end with CRLF")),
    content,
  );
}

/** @param {Bytes} before @param {Bytes} after */
export function diffView(before, after) {
  if (before === after) return h("p", "hint", "The value is the same.");
  const lines = diff(before, after);
  /** @param {number} at */
  const isNear = (at) => lines.slice(Math.max(0, at - CONTEXT), at + CONTEXT + 1).some(([sign]) => sign !== " ");
  const rows = [];
  for (let at = 0, wasNear = true; at < lines.length; at++) {
    const [sign, text] = lines[at];
    if (rows.length >= MAX_LINES) {
      rows.push(h("div", "hint", `… and ${counted(lines.length - at, "more line")}`));
      break;
    }
    const near = isNear(at);
    if (near)
      rows.push(
        h(
          "div",
          { class: { " ": null, "-": "removed", "+": "added" }[sign] },
          `${sign} ${text.slice(0, 2000)}${text.length > 2000 ? "…" : ""}`,
        ),
      );
    else if (wasNear) rows.push(h("div", "hint", "…"));
    wasNear = near;
  }
  return h("div", { class: "value diff", tabindex: 0, role: "group", "aria-label": "Difference" }, rows);
}
