// Compares two values line by line.

import { toText } from "./bytes.js";
import { hexText, indented } from "./formats.js";

/** Above this many added and removed parts, all that differs counts as one block. */
const MAX_EDITS = 3000;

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
  const isPacked = !old.trimEnd().includes("\n") && !now.trimEnd().includes("\n");
  // JSON that an edit has broken is saved with the editor's indentation.
  if (oldJson && !nowJson && !old.trimEnd().includes("\n") && now.includes("\n  ")) return [oldJson, now];
  return isPacked && oldJson && nowJson && oldJson !== nowJson ? [oldJson, nowJson] : [old, now];
}

/**
 * The shortest way from one list to the other, by the algorithm of Myers. Its cost depends on the number of edits, and not
 * on how far apart they are. Null if there are more than `most`.
 * @param {ArrayLike<string>} old @param {ArrayLike<string>} now @param {number} most @returns {Line[] | null}
 */
function shortest(old, now, most) {
  /**
   * `reach[edits][removed]` is how far one gets in `old` with so many edits, of which so many remove a part.
   * @type {Int32Array[]}
   */
  const reach = [];
  /** @param {number} edits @param {number} removed */
  const endsWithAddition = (edits, removed) =>
    removed === 0 || (removed < edits && reach[edits - 1][removed - 1] < reach[edits - 1][removed]);
  /** @param {number} edits @param {number} removed */
  const afterEdit = (edits, removed) => {
    if (edits === 0) return 0;
    return endsWithAddition(edits, removed) ? reach[edits - 1][removed] : reach[edits - 1][removed - 1] + 1;
  };
  /** @param {number} edits @param {number} removed */
  const walkBack = (edits, removed) => {
    /** @type {Line[]} */
    const lines = [];
    for (let [left, gone] = [edits, removed]; left >= 0; left--) {
      const start = afterEdit(left, gone);
      for (let at = reach[left][gone] - 1; at >= start; at--) lines.push([" ", old[at]]);
      if (left === 0) break;
      if (endsWithAddition(left, gone)) lines.push(["+", now[start + left - 2 * gone - 1]]);
      else {
        lines.push(["-", old[start - 1]]);
        gone--;
      }
    }
    return lines.reverse();
  };
  for (let edits = 0; edits <= most; edits++) {
    reach.push(new Int32Array(edits + 1));
    for (let removed = 0; removed <= edits; removed++) {
      const shift = edits - 2 * removed;
      let at = afterEdit(edits, removed);
      while (at < old.length && old[at] === now[at + shift]) at++;
      reach[edits][removed] = at;
      if (at === old.length && at + shift === now.length) return walkBack(edits, removed);
    }
  }
  return null;
}

/**
 * How many parts at the start and at the end are the same.
 * @param {ArrayLike<string>} old @param {ArrayLike<string>} now
 */
function commonEnds(old, now) {
  const most = Math.min(old.length, now.length);
  let [head, tail] = [0, 0];
  while (head < most && old[head] === now[head]) head++;
  while (head + tail < most && old[old.length - 1 - tail] === now[now.length - 1 - tail]) tail++;
  return [head, tail];
}

/**
 * Of two long lines, only the parts around their differences.
 * @param {string} old @param {string} now
 */
function focused(old, now) {
  const [head, tail] = commonEnds(old, now);
  const middles = [old, now].map((it) => it.slice(head, it.length - tail));
  /** @type {Line[]} */
  const steps = shortest(middles[0], middles[1], LONG_LINE) ?? [
    ["-", middles[0]],
    ["+", middles[1]],
  ];
  /** @param {string} text @param {number} first @param {number} last The characters to keep at each end. */
  const elided = (text, first, last) =>
    text.length > first + last ? `${text.slice(0, first)}…${text.slice(text.length - last)}` : text;
  return ["-", "+"].map((side) => {
    let [line, same] = [elided(old.slice(0, head), 0, AROUND), ""];
    for (const [sign, text] of steps) {
      if (sign === " ") same += text;
      else [line, same] = [line + elided(same, AROUND, AROUND) + (sign === side ? text : ""), ""];
    }
    return line + elided(same + old.slice(old.length - tail), AROUND, 0);
  });
}

/**
 * Shortens each long line that has replaced another.
 * @param {Line[]} lines
 */
function focusLongLines(lines) {
  for (let at = 0; at < lines.length; at++) {
    const first = at;
    while (at < lines.length && lines[at][0] !== " ") at++;
    const [removed, added] = ["-", "+"].map((side) => lines.slice(first, at).filter(([sign]) => sign === side));
    if (removed.length !== added.length) continue;
    removed.forEach((old, place) => {
      const now = added[place];
      if (Math.max(old[1].length, now[1].length) >= LONG_LINE) [old[1], now[1]] = focused(old[1], now[1]);
    });
  }
  return lines;
}

/** @param {Bytes} before @param {Bytes} after @returns {Line[]} */
export function diff(before, after) {
  const [old, now] = texts(before, after).map((text) => (text ? text.split("\n") : []));
  const [head, tail] = commonEnds(old, now);
  const [removed, added] = [old, now].map((it) => it.slice(head, it.length - tail));
  /** @param {Line[0]} sign @param {string[]} lines @returns {Line[]} */
  const marked = (sign, lines) => lines.map((it) => [sign, it]);
  const changed = shortest(removed, added, MAX_EDITS) ?? [...marked("-", removed), ...marked("+", added)];
  return [...marked(" ", old.slice(0, head)), ...focusLongLines(changed), ...marked(" ", old.slice(old.length - tail))];
}
