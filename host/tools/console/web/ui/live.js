// Parts of a screen that follow the cluster, and the mark that tells whether they still do.

import { ApiError } from "../lib/api.js";
import { isInTouch, keepCurrent } from "../lib/current.js";
import { fill, h, patch, view } from "../lib/dom.js";
import { duration } from "../lib/formats.js";
import { monitor } from "../lib/monitor.js";
import { every } from "../lib/time.js";
import { badge, loading, problem } from "./parts.js";

/**
 * The error of a read that is repeated. Each attempt has another request id, which would make a screen reader repeat the alert.
 * @param {unknown} error
 */
export function lastingProblem(error) {
  if (error instanceof ApiError) error.requestId = undefined;
  return problem(error);
}

/**
 * Shows what `read` returns, and draws it anew whenever its JSON differs. So `read` leaves out what is not shown.
 * @template T
 * @param {(signal: AbortSignal) => Promise<T>} read @param {(data: T) => Child} draw
 */
export const following = (read, draw) =>
  view("stack", (signal) => {
    const [trouble, content] = [h("div", "trouble"), h("div", "stack", loading())];
    let shown = "";
    keepCurrent(signal, async () => {
      try {
        const data = await read(signal);
        const json = JSON.stringify([data]);
        // A view that never gets into the page would never end.
        if (json !== shown && !signal.aborted) fill(content, draw(data));
        shown = json;
        fill(trouble);
        return true;
      } catch (error) {
        patch(trouble, lastingProblem(error));
        if (!shown) fill(content);
        // A refusal lasts until something changes.
        return error instanceof ApiError && [400, 403, 404, 409].includes(error.status);
      }
    });
    return [trouble, content];
  });

/**
 * "Live", or the age of what is shown. Its owner reports each read, and each reason to doubt the last one.
 * @param {AbortSignal} signal
 */
export function freshness(signal) {
  const element = h("span");
  let [knownAt, doubtedFrom] = [0, 0];
  const draw = () => {
    const isLive = Date.now() < doubtedFrom && isInTouch();
    if (isLive) knownAt = Math.max(knownAt, monitor.time);
    const age = `${duration((Date.now() - knownAt) / 1000)} old`;
    patch(element, knownAt > 0 && (isLive ? badge("good", "Live") : badge("warn", age)));
  };
  every(signal, 1000, draw);
  return {
    element,
    confirm() {
      [knownAt, doubtedFrom] = [Date.now(), Infinity];
      draw();
    },
    /** @param {number} graceMs The time that the next read may take. */
    doubt(graceMs = 0) {
      doubtedFrom = Math.min(doubtedFrom, Date.now() + graceMs);
      draw();
    },
  };
}
