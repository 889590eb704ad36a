// The ways to look at a value, and at numbers.

import { hexOf, toPlain } from "./bytes.js";

/** Nested messages and JSON are indented up to here. */
const MAX_DEPTH = 32;

/** @param {number} number */
export const digits = (number) => number.toLocaleString("en-US", { maximumFractionDigits: number < 10 ? 1 : 0 });

/** @param {number} number @param {string} noun */
export const counted = (number, noun) => `${digits(number)} ${noun}${number === 1 ? "" : "s"}`;

/** @param {number} bytes */
export function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${digits(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** @param {number} seconds */
export function duration(seconds) {
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86400)} days`;
}

/** @param {number} ms Since 1970. */
export const clock = (ms) => new Date(ms).toLocaleTimeString("en-GB");

/**
 * The local date and time.
 * @param {number} ms Since 1970.
 */
export const dateTime = (ms) => new Date(ms).toLocaleString("sv-SE");

/**
 * Indents an object or an array as text, so that numbers stay exact. Null for anything else.
 * @param {string} text
 */
export function indented(text) {
  try {
    if (typeof JSON.parse(text) !== "object") return null;
  } catch {
    return null;
  }
  let [lines, depth, inString] = ["", 0, false];
  const newline = () => `\n${"  ".repeat(Math.min(depth, MAX_DEPTH))}`;
  // No pattern for a whole string: a long one would overflow the stack.
  for (const [token] of text.matchAll(/\\.|[^\\"{}[\],:]+|./gs)) {
    if (token === '"') inString = !inString;
    if (inString || token === '"') lines += token;
    else if (token === "{" || token === "[") {
      depth++;
      lines += token + newline();
    } else if (token === "}" || token === "]") {
      depth--;
      lines += newline() + token;
    } else if (token === ",") lines += `,${newline()}`;
    else lines += token === ":" ? ": " : token.trim();
  }
  return lines.replace(/([{[])\n *\n *([}\]])/g, "$1$2");
}

/**
 * JSON in one line, with every number and string as it is written. Null if the text is not JSON.
 * @param {string} text @param {string} gap What follows each comma and colon.
 */
export function packed(text, gap = "") {
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  let [line, inString] = ["", false];
  for (const [token] of text.matchAll(/\\.|[^\\",:]+|./gs)) {
    if (token === '"') inString = !inString;
    if (inString) line += token;
    else line += token === "," || token === ":" ? token + gap : token.replace(/\s/g, "");
  }
  return line;
}

/**
 * Sixteen bytes to a line.
 * @param {Bytes} bytes @returns {string[]}
 */
const linesOf = (bytes) => bytes.match(/.{1,16}/gs) ?? [];

/** @param {Bytes} line */
const pairs = (line) => [...line].map(hexOf).join(" ");

/** @param {Bytes} bytes */
export const hexText = (bytes) => linesOf(bytes).map(pairs).join("\n");

/**
 * With offsets and characters.
 * @param {Bytes} bytes
 */
export const hexDump = (bytes) =>
  linesOf(bytes)
    .map(
      (line, at) =>
        `${(at * 16).toString(16).padStart(6, "0")}  ${pairs(line).padEnd(47)}  ${line.replace(/[^ -~]/g, ".")}`,
    )
    .join("\n");

/** @param {string} text @returns {Bytes} */
export function parseHex(text) {
  const packed = text.replace(/\s/g, "");
  if (/[^\da-f]/i.test(packed) || packed.length % 2)
    throw new Error("Hex has two of the digits 0 to 9 and a to f for each byte.");
  return packed.replace(/../g, (pair) => String.fromCharCode(Number.parseInt(pair, 16)));
}

/**
 * The fields of a protobuf message by their numbers. Null unless the bytes are one.
 * @param {Bytes} bytes
 * @returns {string | null}
 */
export function protobuf(bytes, depth = 0) {
  let at = 0;
  const varint = () => {
    let number = 0n;
    for (let shift = 0n; shift < 70n && at < bytes.length; shift += 7n) {
      const byte = bytes.charCodeAt(at++);
      number |= BigInt(byte & 127) << shift;
      if (byte < 128) return number;
    }
    return null;
  };
  /** @param {number} length */
  const take = (length) => {
    at += length;
    return at <= bytes.length ? bytes.slice(at - length, at) : null;
  };
  const indent = "  ".repeat(depth);
  /** @param {number} wireType */
  const content = (wireType) => {
    if (wireType === 0) return varint()?.toString();
    const length = { 1: 8n, 5: 4n }[wireType] ?? (wireType === 2 ? varint() : null);
    const part = length === null ? null : take(Number(length));
    if (part === null) return null;
    if (wireType !== 2) return `0x${[...part].reverse().map(hexOf).join("")}`;
    const text = toPlain(part);
    // A message that begins with field 1 begins with a line feed.
    const inner = depth < MAX_DEPTH && (text === null || text.startsWith("\n")) ? protobuf(part, depth + 1) : null;
    if (inner) return `{\n${inner}\n${indent}}`;
    return text === null ? `<${pairs(part)}>` : JSON.stringify(text);
  };
  const lines = [];
  while (at < bytes.length) {
    const tag = varint();
    const value = tag !== null && tag >= 8n && tag < 2n ** 32n ? content(Number(tag & 7n)) : null;
    if (tag === null || !value) return null;
    lines.push(`${indent}${tag >> 3n}: ${value}`);
  }
  return lines.join("\n");
}

/**
 * The items of a list with commas or white space.
 * @param {string} text
 */
export const wordsOf = (text) => text.split(/[\s,]+/).filter(Boolean);
