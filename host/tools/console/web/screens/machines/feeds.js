// What a state machine tells as it runs: its events, and its log on a node.

import { ApiError, send } from "../../lib/api.js";
import { either, keyOf, readable, shown } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { fill, h, patch, view } from "../../lib/dom.js";
import { clock } from "../../lib/formats.js";
import { monitor, onLook } from "../../lib/monitor.js";
import { forCalls, forDeploying } from "../../lib/rights.js";
import { follow, link } from "../../lib/route.js";
import { session } from "../../lib/session.js";
import { listen, PAUSE_MS } from "../../lib/streams.js";
import { every, visible, wait } from "../../lib/time.js";
import { lastingProblem } from "../../ui/live.js";
import { asCommand, badge, empty, forbidden, loading, notice, problem, table, tabs } from "../../ui/parts.js";
import { coloured } from "../../ui/value.js";
import { activationName } from "./switch.js";

/** Rows that are kept, and the characters of each. */
const [KEPT, MAX_TEXT] = [200, 1000];

/** @param {string} text @param {string} kind */
function brief(text, kind = "") {
  const part = text.slice(0, MAX_TEXT);
  return h("code", kind, kind === "json" ? coloured(part) : part, text !== part && "…");
}

/**
 * The events of a machine that this page has heard, newest first, and where its stream goes on.
 * @typedef {{ rows: (() => Child[])[], after?: string, hasGap: boolean, error: unknown }} Feed
 */

/**
 * They outlast a visit to another screen, so that the stream resumes where it has ended.
 * @type {Map<string, Feed>}
 */
const feeds = new Map();
session.addEventListener("change", () => feeds.clear());

/** @param {string} machine */
export const forgetEvents = (machine) => feeds.delete(machine);

/** @param {string} machine */
function feedOf(machine) {
  const feed = feeds.get(machine) ?? { rows: [], hasGap: false, error: null };
  feeds.set(machine, feed);
  return feed;
}

/**
 * Collects the events of a machine until the signal ends.
 * @param {string} machine @param {AbortSignal} signal
 */
export async function collectEvents(machine, signal) {
  const feed = feedOf(machine);
  let [fresh, countedSince] = [0, 0];
  /** @param {import("../../lib/streams.js").Sent} sent */
  const hear = ({ event, id, data }) => {
    feed.after = id ?? feed.after;
    feed.error = null;
    feed.hasGap ||= event === "missed";
    if (event || !data) return event !== "failed";
    const it = JSON.parse(data);
    feed.rows = [
      () => {
        const text = readable(either(it.text, it.base64));
        return [clock(it.time_ms), id, brief(shown(keyOf(it)), "key"), brief(text, /^[[{]/.test(text) ? "json" : "")];
      },
      ...feed.rows.slice(0, KEPT - 1),
    ];
    if (performance.now() - countedSince > 250) [fresh, countedSince] = [0, performance.now()];
    return ++fresh < KEPT;
  };
  while (await visible(signal)) {
    await listen(calls.events(machine, feed.after), signal, hear).catch((error) => {
      if (error instanceof ApiError && error.code === "events_gone") fresh = KEPT;
      else feed.error = error;
      return wait(signal, PAUSE_MS);
    });
    const isFlood = fresh >= KEPT;
    if (isFlood) Object.assign(feed, { after: undefined, hasGap: true });
    fresh = 0;
    await wait(signal, isFlood ? PAUSE_MS : 200);
  }
}

/** @param {string} machine @param {boolean} isCollected Whether the screen already collects them, for all its tabs. */
const events = (machine, isCollected) =>
  view("stack", (signal) => {
    const [feed, trouble, content] = [feedOf(machine), h("div", "stack"), h("div")];
    /** @type {Feed["rows"] | undefined} */
    let drawn;
    if (!isCollected) collectEvents(machine, signal);
    every(signal, 250, () => {
      const gap = "Some events are left out: there are more than a page can show. The command has them all.";
      patch(trouble, Boolean(feed.error) && problem(feed.error), feed.hasGap && notice("plain", gap));
      if (drawn === feed.rows) return;
      drawn = feed.rows;
      const rows = drawn.map((row) => row());
      const none = empty("Listening", h("p", "", "Events appear here as commands emit them, the newest first."));
      patch(content, rows.length ? table("Events", ["Time", "Id", "Key", "Data"], rows) : none);
    });
    return [trouble, content, asCommand(calls.events(machine))];
  });

/** @param {string} machine @param {Kind} kind */
export function eventsTab(machine, { isStore }) {
  const lacks = forCalls(machine, isStore);
  return lacks ? forbidden(lacks, `call ${machine}`) : events(machine, !isStore);
}

/** @type {Record<string, Tone>} */
const LEVELS = { error: "bad", warn: "warn" };

/**
 * A module that logs while it is not active is being tried on a copy of the state.
 * @param {Message} message @param {Activation[]} activations Oldest first.
 */
function logRow({ time_ms: time, level, module, text }, activations) {
  const active = activations.filter((activation) => (activation.time_ms ?? 0) <= time).at(-1);
  const name = activationName(activations, module);
  if (active?.module === module) return [clock(time), badge(LEVELS[level] ?? "plain", level), name, brief(text)];
  return [clock(time), badge("plain", level), [badge("plain", "Trial"), ` of ${name}`], brief(text)];
}

/** @param {string} machine @param {number} node */
const logOf = (machine, node) =>
  view("stack", (signal) => {
    const [trouble, content] = [h("div"), h("div", "", loading())];
    /** @type {Message[]} */
    let messages = [];
    /** @type {Activation[]} */
    let activations = [];
    every(signal, PAUSE_MS, async () => {
      try {
        const fresh = await send(calls.log(machine, node, messages.at(-1)?.id), { signal });
        if (fresh.length) {
          /** @type {Overview} */
          const { history, active } = await send(calls.overview(machine), { signal });
          activations = active ? [...history, active] : history;
        }
        messages = [...messages, ...fresh].slice(-KEPT);
        const rows = messages.map((message) => logRow(message, activations)).reverse();
        patch(trouble);
        patch(
          content,
          rows.length
            ? table("Log", ["Time", "Level", "Module", "Message"], rows)
            : empty(
                "Nothing logged",
                h("p", "", `What the module logs on node ${node} appears here, also the text of a panic.`),
              ),
        );
      } catch (error) {
        patch(trouble, lastingProblem(error));
        if (!messages.length) patch(content);
      }
    });
    return [trouble, content, asCommand(calls.log(machine, node))];
  });

/** @param {string} machine */
export const logTab = (machine) =>
  view("stack", (signal) => {
    const lacks = forDeploying(machine);
    if (lacks) return forbidden(lacks, "read the log");
    const [choice, content] = [h("div", "pills"), h("div")];
    let [wanted, chosen] = [0, 0];
    const show = () => {
      const node = wanted || monitor.own;
      patch(
        choice,
        tabs(
          "Nodes",
          monitor.nodes.map(({ id }) => [
            `Node ${id}`,
            link("machines", { name: machine, tab: "log", node: id }),
            id === node,
          ]),
        ),
      );
      if (node && node !== chosen) fill(content, logOf(machine, node));
      chosen = node ?? 0;
    };
    follow(signal, ["node"], ({ node }) => {
      wanted = Number(node) || 0;
      show();
    });
    onLook(signal, show);
    return [choice, content];
  });
