// What the status of the nodes means: one sentence, and each finding with its remedy.

import { counted, duration, size } from "./formats.js";
import { answering, machinesOf, monitor } from "./monitor.js";

/** @typedef {{ tone: Tone, nodes: number[], what: string, remedy?: string }} Finding */

const MAJORITY = "Start the missing nodes, or repair the network between them.";

/**
 * For each check of `/readyz`.
 * @type {Record<string, string>}
 */
const REMEDIES = {
  running: "Read the node's log, repair the cause, and restart it.",
  fsm_thread: "Restart the node. Its log has the cause.",
  log_writer: "The disk hangs. Check it, then restart the node.",
  leader: MAJORITY,
  quorum: "Start the missing nodes, or repair their network or their disks. The warnings name the cause.",
  applied: "Wait: it is catching up. If that lasts, its disk or its network hangs, or it is too slow for this load.",
  disk: "Its disk is slow, frozen or full. Repair that, and restart the node if it has stopped.",
  module: "Wait until it has loaded its state.",
  digest: "Wait: it copies the state of another node. If all nodes fail, activate a sound module from a snapshot.",
  voter: "A new node votes once it has caught up. A removed one needs a new id and an empty directory.",
};

/** A disk with less than this share and this many bytes free is nearly full. */
const [LOW_SHARE, LOW_BYTES] = [0.1, 2 ** 33];

/** @param {Stats} stats */
export const failedChecks = (stats) => Object.entries(stats.checks).filter(([, reason]) => reason !== null);

/** The node that leads and has a majority. */
export function leader() {
  if (monitor.outage) return undefined;
  const leaders = answering().filter((it) => it.state === "Leader" && !it.checks.quorum);
  return leaders.sort((a, b) => b.term - a.term)[0];
}

function attendance() {
  const voters = (leader() ?? answering().find((it) => it.id === monitor.own) ?? answering()[0])?.voters ?? [];
  const present = answering().filter((it) => voters.includes(it.id));
  return { present, majority: Math.floor(voters.length / 2) + 1 };
}

/** Says how many nodes answer, if they are known to be too few to elect a leader. */
export function missingMajority() {
  return monitor.outage && !monitor.error ? `No majority: ${monitor.outage.summary}` : null;
}

/** @param {Stats} stats @returns {Omit<Finding, "nodes">[]} */
function findingsOf(stats) {
  const checks = failedChecks(stats).filter(([name]) => name !== "quorum" || !stats.checks.leader);
  /** @type {Omit<Finding, "nodes">[]} */
  const found = checks.map(([name, reason]) => ({
    tone: "bad",
    what: `The check ${name} fails: ${reason}`,
    remedy: REMEDIES[name],
  }));
  // Warnings name their own remedy.
  for (const what of [...stats.warnings, ...(stats.server?.warnings ?? [])]) found.push({ tone: "warn", what });
  for (const [name, fsm] of machinesOf(stats)) {
    for (const warning of fsm.warnings) found.push({ tone: "warn", what: `State machine ${name}: ${warning}` });
    if (fsm.quarantine && name !== "main")
      found.push({
        tone: "bad",
        what: `State machine ${name} is quarantined: ${fsm.quarantine}`,
        remedy: REMEDIES.digest,
      });
  }
  const { disk_bytes: total = 0, disk_free_bytes: free = 0 } = stats.resources ?? {};
  if (free < Math.min(total * LOW_SHARE, LOW_BYTES)) {
    found.push({
      tone: "warn",
      what: `Only ${size(free)} of the disk are free.`,
      remedy: "Make room: a node stops when its disk is full.",
    });
  }
  const times = answering()
    .map((node) => node.time_ms)
    .sort((a, b) => a - b);
  const skew = (stats.time_ms - times[(times.length - 1) >> 1]) / 1000;
  if (Math.abs(skew) >= 60) {
    const what = `Its clock is ${duration(Math.abs(skew))} ${skew > 0 ? "ahead" : "behind"}.`;
    found.push({ tone: "warn", what, remedy: "Set it: tokens and certificates expire by it." });
  }
  if (
    answering().every((it) => it.log_version < it.newest_log_version) &&
    answering().length === monitor.nodes.length
  ) {
    found.push({
      tone: "warn",
      what: "The upgrade is not finished.",
      remedy: "Run rkv upgrade finish. After that no node can return to the older version.",
    });
  }
  return found;
}

/** What several nodes say is there once. Failures come first. */
export function findings() {
  /** @type {Map<string, Finding>} */
  const all = new Map();
  for (const { id, stats } of monitor.nodes) {
    /** @type {Omit<Finding, "nodes">} */
    const silent = {
      tone: "bad",
      what: "No answer.",
      // Removing a node needs a majority.
      remedy: missingMajority()
        ? MAJORITY
        : "Start the node, or check the network. If it is lost for good, remove it and add a new one.",
    };
    for (const it of stats ? findingsOf(stats) : [silent])
      all.set(it.what, { ...it, nodes: [...(all.get(it.what)?.nodes ?? []), id] });
  }
  return [...all.values()].sort((a, b) => Number(b.tone === "bad") - Number(a.tone === "bad"));
}

/** @returns {{ tone: Tone, word: string, sentence: string }} */
export function verdict() {
  if (monitor.error) {
    const age = monitor.time ? ` What you see is ${duration((Date.now() - monitor.time) / 1000)} old.` : "";
    return { tone: "bad", word: "No status", sentence: `This node tells no status.${age}` };
  }
  if (!monitor.time) return { tone: "plain", word: "Checking", sentence: "Asking the nodes" };
  const [{ present, majority }, missing] = [attendance(), missingMajority()];
  if (missing) return { tone: "bad", word: "No majority", sentence: `${missing}. Writes are refused` };
  if (!leader() && answering().some((it) => it.state === "Leader" && it.leader === it.id))
    return { tone: "bad", word: "No progress", sentence: "No progress: the leader commits no writes" };
  if (!leader()) return { tone: "warn", word: "No leader", sentence: "No leader: the nodes are holding an election" };
  const spare = present.filter((it) => !failedChecks(it).length).length - majority;
  const margin = spare > 0 ? `survives the loss of ${counted(spare, "node")}` : "cannot lose a node";
  if (findings().some((it) => it.tone === "bad"))
    return { tone: "warn", word: "Degraded", sentence: `Degraded, ${margin}` };
  return { tone: "good", word: "Healthy", sentence: `Healthy, ${spare > 0 ? "" : "but "}${margin}` };
}
