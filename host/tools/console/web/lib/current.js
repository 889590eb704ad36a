// Tells screens when to read again. Whatever the cluster stores changes by a log entry, so the log is the one signal.

import { leader } from "./health.js";
import { answering, monitor } from "./monitor.js";
import { refresh } from "./time.js";

/** Some things change without an entry: a module gets compiled, a token expires. */
const IDLE_MS = 15_000;

/** A status of this age proves nothing. */
const SILENT_MS = 8000;

/** Fires `change` when something may have changed, and then `write` if it is to be read without a pause. */
const cluster = new EventTarget();

/** Whether the node answers and follows a leader. Otherwise the silence of a stream means nothing. */
export function isInTouch() {
  if (monitor.error || !monitor.time) return !monitor.error;
  const checks = answering().find((stats) => stats.id === monitor.own)?.checks;
  return Date.now() - monitor.time < SILENT_MS && Boolean(leader()) && !checks?.leader && !checks?.applied;
}

/** Makes all screens read again at once. */
export function readAgain() {
  cluster.dispatchEvent(new Event("change"));
  cluster.dispatchEvent(new Event("write"));
}

let last = { position: "", time: 0, wasInTouch: true };
monitor.addEventListener("change", () => {
  const position = String(answering().map((stats) => stats.applied_index));
  const [before, now] = [last, { position, time: Date.now(), wasInTouch: isInTouch() }];
  if (position === before.position && now.wasInTouch === before.wasInTouch && now.time - before.time < IDLE_MS) return;
  last = now;
  if (now.wasInTouch && !before.wasInTouch) readAgain();
  else cluster.dispatchEvent(new Event("change"));
});

/**
 * Reads something now, and again whenever it may have changed. See `refresh` for the arguments.
 * @param {AbortSignal} signal @param {() => Promise<boolean>} read @param {number} [factor]
 */
export const keepCurrent = (signal, read, factor) => refresh(signal, cluster, read, factor);
