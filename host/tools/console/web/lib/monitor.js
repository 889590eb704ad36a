// Asks for the status of all nodes every two seconds, and keeps the last 15 minutes.

import { send } from "./api.js";
import * as calls from "./calls.js";
import { every, wait } from "./time.js";

export const KEPT_MS = 15 * 60_000;
const INTERVAL_MS = 2000;

/**
 * Rates are per second, `p99` is in ms, `lag` in log entries.
 * @typedef {{ time: number, requests: number, errors: number, p99: number | null, lag: number }} Sample
 */

/** Fires `change` after each attempt. */
export const monitor = Object.assign(new EventTarget(), {
  /**
   * The node that serves the page.
   * @type {number | null}
   */
  own: null,
  /** @type {NodeStats[]} */
  nodes: [],
  /** @type {Member[]} */
  members: [],
  /** @type {Outage | null} */
  outage: null,
  /** When `nodes` was last known, in ms since 1970. */
  time: 0,
  /**
   * Why the last attempt has failed.
   * @type {unknown}
   */
  error: null,
  /** @type {Sample[]} */
  samples: [],
});

/** The nodes that answer. */
export const answering = () => monitor.nodes.flatMap(({ stats }) => stats ?? []);

/**
 * The log entries that a node has yet to apply.
 * @param {Stats} stats
 */
export function lagOf(stats) {
  const committed = Math.max(...answering().map((it) => it.committed_index ?? 0));
  return Math.max(0, committed - (stats.applied_index ?? 0));
}

/**
 * Interpolated within its bucket.
 * @param {number} count @param {[number, number][]} buckets
 */
function p99(count, buckets) {
  let [lower, below] = [0, 0];
  for (const [bound, within] of buckets) {
    if (within >= count * 0.99) return (lower + ((bound - lower) * (count * 0.99 - below)) / (within - below)) / 1000;
    [lower, below] = [bound, within];
  }
  return lower / 1000;
}

/** @param {NodeStats[]} before @param {number} seconds @returns {Sample} */
function sample(before, seconds) {
  let [count, errors] = [0, 0];
  /** @type {Map<number, number>} */
  const buckets = new Map();
  for (const { id, server } of answering()) {
    const [old, now] = [before.find((it) => it.id === id)?.stats?.server?.requests, server?.requests];
    // A node that has restarted counts from 0.
    if (!old || !now || now.count < old.count) continue;
    count += now.count - old.count;
    errors += Math.max(0, now.errors - old.errors);
    now.within_us.forEach(([bound, within], at) => {
      buckets.set(bound, (buckets.get(bound) ?? 0) + within - (old.within_us[at]?.[1] ?? 0));
    });
  }
  const lag = Math.max(0, ...answering().map(lagOf));
  return {
    time: monitor.time,
    requests: count / seconds,
    errors: errors / seconds,
    p99: count ? p99(count, [...buckets]) : null,
    lag,
  };
}

/** @param {AbortSignal} [signal] */
export async function look(signal) {
  const options = { signal, retries: 0 };
  try {
    const [cluster, members, own] = await Promise.all([
      send(calls.clusterStats(), options),
      send(calls.members(), options),
      monitor.own === null || monitor.error ? send(calls.stats(), options) : { id: monitor.own },
    ]);
    const [before, seconds] = [monitor.nodes, (Date.now() - monitor.time) / 1000];
    Object.assign(monitor, { own: own.id, nodes: cluster.nodes, members, time: Date.now(), error: null });
    monitor.outage = cluster.no_majority ?? null;
    monitor.samples = monitor.samples.filter((it) => it.time > monitor.time - KEPT_MS);
    if (before.length && seconds > 0) monitor.samples.push(sample(before, seconds));
  } catch (error) {
    if (signal?.aborted) return;
    monitor.error = error;
  }
  monitor.dispatchEvent(new Event("change"));
}

/** @param {AbortSignal} signal */
export const watchCluster = (signal) => every(signal, INTERVAL_MS, () => look(signal));

/**
 * Calls `show` now and after each look.
 * @param {AbortSignal} signal @param {() => void} show
 */
export function onLook(signal, show) {
  monitor.addEventListener("change", show, { signal });
  show();
}

/**
 * Asks each node for its own records. Throws if none answers.
 * @param {(node: number) => Call} callOf @param {AbortSignal} signal
 */
export async function askEach(callOf, signal) {
  if (!monitor.time) await wait(signal, 5000, [[monitor, "change"]]);
  /** @type {unknown} */
  let failure = monitor.error ?? new Error("The node does not answer.");
  /** @param {unknown} error */
  const note = (error) => {
    failure = error;
  };
  const { nodes } = monitor;
  const all = await Promise.all(
    nodes.map(({ id, stats }) => stats && send(callOf(id), { signal, retries: 0 }).catch(note)),
  );
  if (!all.some(Boolean)) throw failure;
  return { answers: all.filter(Boolean), silent: nodes.filter((_, at) => !all[at]).map(({ id }) => id) };
}

/**
 * Each state machine on each node that answers, `main` first.
 * @returns {[string, Fsm[]][]}
 */
export function machines() {
  /** @type {Map<string, Fsm[]>} */
  const all = new Map();
  for (const stats of answering()) {
    for (const [name, fsm] of machinesOf(stats)) if (!fsm.removed) all.set(name, [...(all.get(name) ?? []), fsm]);
  }
  return [...all];
}

/**
 * Includes the removed machines that have kept states.
 * @param {Stats} stats @returns {[string, Fsm][]}
 */
export const machinesOf = (stats) => [["main", stats.fsm], ...Object.entries(stats.machines ?? {})];
