// Shows a value, and the difference between two.

import { readable, toPlain, toText } from "../lib/bytes.js";
import { diff } from "../lib/diff.js";
import { fill, h } from "../lib/dom.js";
import { isCrlf } from "../lib/exact.js";
import { counted, hexDump, hexText, indented, protobuf, size } from "../lib/formats.js";
import { copyButton } from "./parts.js";

/** Characters that are drawn. A browser takes seconds to lay out more. */
const MAX_SHOWN = 256 << 10;

/** Characters of JSON that get colours, which take an element for each token. */
const MAX_COLOURED = 32 << 10;

/** Of a diff: unchanged lines around a change, and all lines. */
const [CONTEXT, MAX_LINES] = [3, 400];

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

/**
 * JSON with its names, strings, numbers and literals marked. The text may be cut off anywhere.
 * @param {string} text @returns {Child}
 */
export function coloured(text) {
  if (text.length > MAX_COLOURED) return text;
  const parts = text.split(/("[^"\\]*(?:\\.[^"\\]*)*"?|-?\d[\d.eE+-]*|true|false|null)/);
  return parts.map((part, at) => {
    if (at % 2 === 0) return part;
    const kind = part.startsWith('"') ? (parts[at + 1].startsWith(":") ? "name" : "string") : "literal";
    return h("span", `json-${kind}`, part);
  });
}

/** @param {string} text @param {string} label @param {string} kind */
export const block = (text, label, kind = "") =>
  h(
    "pre",
    { class: `value ${kind}`, tabindex: 0, role: "group", "aria-label": label },
    kind === "json" ? coloured(text.slice(0, MAX_SHOWN)) : text.slice(0, MAX_SHOWN) || h("span", "hint", "(empty)"),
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
        : block(text, label, { Hex: "unwrapped", JSON: "json" }[format]),
    );
  };
  show(choice.format ?? bestFormat(bytes));
  const copier = copyButton(() => toText(bytes) ?? hexText(bytes), `the ${label.toLowerCase()}`);
  const switcher = h(
    "div",
    { class: "switcher", role: "group", "aria-label": `Format of the ${label.toLowerCase()}` },
    buttons,
  );
  return h(
    "div",
    "stack",
    h("div", "bar", switcher, isCrlf(bytes) && h("span", "hint", "Lines end with CRLF"), copier),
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
      const left = lines.slice(at).filter(([it]) => it !== " ").length;
      rows.push(h("div", "hint", `… and ${counted(left, "more changed line")}`));
      break;
    }
    const [near, most] = [isNear(at), sign === " " ? 400 : 8000];
    if (near)
      rows.push(
        h(
          "div",
          { class: { " ": null, "-": "removed", "+": "added" }[sign] },
          `${sign} ${text.slice(0, most)}${text.length > most ? "…" : ""}`,
        ),
      );
    else if (wasNear) rows.push(h("div", "hint", "…"));
    wasNear = near;
  }
  return h("div", { class: "value diff", tabindex: 0, role: "group", "aria-label": "Difference" }, rows);
}
