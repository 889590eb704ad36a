// Compares two values line by line.

import { toText } from "./bytes.js";
import { hexText, indented } from "./formats.js";

/** Above this many pairs of lines, all that differs counts as one block. */
const MAX_CELLS = 4_000_000;

/** Characters of a line that is too long to read, and those that are shown around a change in it. */
const [LONG_LINE, AROUND] = [400, 60];

/** @typedef {[" " | "-" | "+", string]} Line */

/**
 * Both values in the form that shows their difference best.
 * @param {Bytes} before @param {Bytes} after
 */
function texts(before, after) {
  const [old, now] = [toText(before), toText(after)];
  if (old === null || now === null) return [hexText(before), hexText(after)];
  const [oldJson, nowJson] = [indented(old), indented(now)];
  // Only JSON in one line: otherwise a change of the layout would be hidden.
  const isPacked = !old.includes("\n") && !now.includes("\n");
  return isPacked && oldJson && nowJson && oldJson !== nowJson ? [oldJson, nowJson] : [old, now];
}

/**
 * Of two long lines, only the part around their difference.
 * @param {Line[]} lines @returns {Line[]}
 */
function focused(lines) {
  if (lines.length !== 2 || lines[0][0] === lines[1][0] || lines.every(([, text]) => text.length < LONG_LINE))
    return lines;
  const [[, old], [, now]] = lines;
  let [head, tail] = [0, 0];
  const most = Math.min(old.length, now.length);
  while (head < most && old[head] === now[head]) head++;
  while (head + tail < most && old.at(-1 - tail) === now.at(-1 - tail)) tail++;
  const [before, after] = [Math.max(0, head - AROUND), Math.max(0, tail - AROUND)];
  return lines.map(([sign, text]) => [
    sign,
    `${before ? "…" : ""}${text.slice(before, text.length - after)}${after ? "…" : ""}`,
  ]);
}

/**
 * By the longest common subsequence.
 * @param {string[]} old @param {string[]} now
 */
function middle(old, now) {
  const width = now.length + 1;
  const common = new Uint16Array(old.length * now.length > MAX_CELLS ? 0 : (old.length + 1) * width);
  for (let row = common.length ? old.length - 1 : -1; row >= 0; row--) {
    for (let column = now.length - 1; column >= 0; column--) {
      const at = row * width + column;
      common[at] = old[row] === now[column] ? common[at + width + 1] + 1 : Math.max(common[at + width], common[at + 1]);
    }
  }
  /** @type {Line[]} */
  const lines = [];
  let [row, column] = [0, 0];
  while (row < old.length || column < now.length) {
    const at = row * width + column;
    if (old[row] === now[column]) {
      lines.push([" ", old[row++]]);
      column++;
    } else if (row < old.length && (column === now.length || !(common[at + width] < common[at + 1]))) {
      lines.push(["-", old[row++]]);
    } else lines.push(["+", now[column++]]);
  }
  return lines;
}

/** @param {Bytes} before @param {Bytes} after @returns {Line[]} */
export function diff(before, after) {
  const [old, now] = texts(before, after).map((text) => (text ? text.split("\n") : []));
  const most = Math.min(old.length, now.length);
  let [head, tail] = [0, 0];
  while (head < most && old[head] === now[head]) head++;
  while (head + tail < most && old[old.length - 1 - tail] === now[now.length - 1 - tail]) tail++;
  /** @param {string} line @returns {Line} */
  const same = (line) => [" ", line];
  const changed = focused(middle(old.slice(head, old.length - tail), now.slice(head, now.length - tail)));
  return [...old.slice(0, head).map(same), ...changed, ...old.slice(old.length - tail).map(same)];
}
