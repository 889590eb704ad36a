// A line over time.

import { h, svg } from "../lib/dom.js";
import { clock, digits } from "../lib/formats.js";

/** Samples further apart than this are not joined: the page was hidden, or the node did not answer. */
const GAP_MS = 7000;

/**
 * The next of 1, 2, 5, 10, 20 ...
 * @param {number} value
 */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return ([1, 2, 5].find((factor) => factor * power >= value) ?? 10) * power;
}

/** @param {string} title @param {string} unit @param {[time: number, value: number | null][]} points @param {number} spanMs */
export function graph(title, unit, points, spanMs) {
  const highest = Math.max(0, ...points.map(([, value]) => value ?? 0));
  const [top, now] = [roundUp(Math.max(1, highest)), Date.now()];
  let [path, before] = ["", -Infinity];
  for (const [time, value] of points) {
    if (value !== null) {
      const point = `${(300 * (1 - (now - time) / spanMs)).toFixed(1)} ${(78 - (76 * value) / top).toFixed(1)}`;
      path += time - before < GAP_MS ? `L${point}` : `M${point}h0`;
    }
    before = value === null ? -Infinity : time;
  }
  const [time, value] = points.at(-1) ?? [0, null];
  return h(
    "figure",
    "graph",
    h(
      "figcaption",
      "",
      h("span", "", title),
      h("strong", "", value === null || now - time > GAP_MS ? "–" : digits(value), h("small", "", ` ${unit}`)),
    ),
    h(
      "div",
      "scale hint",
      [top, top / 2, 0].map((it) => h("span", "", digits(it))),
    ),
    svg(
      "svg",
      {
        viewBox: "0 0 300 80",
        preserveAspectRatio: "none",
        role: "img",
        "aria-label": `${title}: at most ${digits(highest)} ${unit}`,
      },
      svg("path", { class: "grid", d: "M0 2H300M0 40H300M0 78H300M0 2V78M150 2V78M300 2V78" }),
      svg("path", { class: "line", d: path }),
    ),
    h(
      "p",
      "hint",
      [1, 0.5, 0].map((share) => h("span", "", clock(now - share * spanMs).slice(0, 5))),
    ),
  );
}
