// Small pieces that all screens use.

import { ApiError, lacksMajority } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { jsonText } from "../lib/exact.js";
import { missingMajority } from "../lib/health.js";
import { once } from "../lib/once.js";
import { commandLines } from "../lib/shell.js";

/** Characters of a command that are shown. Copying takes all of them. */
const MAX_COMMAND = 4000;

const toasts = h("div", { class: "toasts", role: "status" });

/**
 * Tells what was done.
 * @param {string} text
 */
export function toast(text) {
  const line = h("p", "", text);
  if (!toasts.isConnected) document.body.append(toasts);
  fill(toasts, line);
  setTimeout(() => line.remove(), 6000);
}

/**
 * A state, always with a word.
 * @param {Tone} tone @param {Child} word
 */
export const badge = (tone, word) => h("span", `badge ${tone}`, word);

/** @param {Tone} tone @param {Child[]} content */
export const notice = (tone, ...content) => h("div", `notice ${tone}`, content);

/**
 * A doc comment of a module, with its `code` marked.
 * @param {string} text @returns {Child}
 */
export const prose = (text) =>
  text
    .replaceAll("\n", " ")
    .split(/`([^`]+)`/)
    .map((part, at) => (at % 2 ? h("code", "", part) : part));

export const loading = (what = "Loading") => h("p", "loading", `${what}…`);

/**
 * @param {string} label
 * @param {() => unknown} act
 * @param {{ kind?: string, lacks?: string | null, name?: string }} options `lacks` is a missing right, and `name` the label
 * with what it is for.
 */
export function button(label, act, { kind, lacks, name } = {}) {
  const reason = lacks ? `Needs ${lacks}` : null;
  // Not `disabled`: then the keyboard could not reach the reason.
  const run = async () => {
    element.ariaBusy = "true";
    try {
      await act();
    } finally {
      element.ariaBusy = null;
    }
  };
  const click = reason ? () => toast(reason) : once(run);
  const element = h(
    "button",
    { type: "button", class: kind, "aria-label": name, "aria-disabled": Boolean(reason), title: reason, click },
    label,
  );
  return element;
}

/**
 * Something that was granted, with a button that takes it back.
 * @param {string} text @param {string} name @param {() => unknown} remove
 */
export const chip = (text, name, remove) => h("span", "chip", text, button("×", remove, { kind: "quiet", name }));

/** @param {string} text @param {HTMLElement} near */
async function copy(text, near) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  // Plain HTTP has no clipboard API.
  const area = h("textarea", "hidden");
  area.value = text;
  near.after(area);
  area.select();
  const isCopied = document.execCommand("copy");
  area.remove();
  near.focus();
  if (!isCopied) throw new Error("not copied");
}

/** @param {() => string} read @param {string} what */
export function copyButton(read, what) {
  const act = async () => {
    fill(
      copier,
      await copy(read(), copier).then(
        () => "Copied",
        () => "Not copied",
      ),
    );
    setTimeout(() => fill(copier, "Copy"), 2000);
  };
  const copier = button("Copy", act, { kind: "quiet", name: `Copy ${what}` });
  return copier;
}

/**
 * Text with a button that copies it.
 * @param {string} text @param {string} what
 */
export function copyable(text, what) {
  const copier = copyButton(() => text, what);
  const part = text.length > MAX_COMMAND ? `${text.slice(0, MAX_COMMAND)}… (Copy takes all of it)` : text;
  return h("div", { class: "copyable", "data-what": what }, h("pre", { tabindex: 0 }, part), copier);
}

/**
 * The command lines for some requests.
 * @param {Call[]} calls
 */
export function commands(calls) {
  try {
    const lines = calls.map(commandLines);
    const [rkv, curl] = [lines.map((it) => it.rkv), lines.map((it) => it.curl)];
    return [
      !rkv.includes(null) && copyable(rkv.join("\n"), "the rkv command"),
      curl.includes(null)
        ? h("p", "hint", "There is no single request for curl: this is a series of requests.")
        : copyable(curl.join("\n"), "the curl command"),
    ];
  } catch (error) {
    return [h("p", "hint", error instanceof Error ? error.message : "")];
  }
}

/** @param {Child} lines */
export const foldedCommands = (lines) => h("details", "commands", h("summary", "", "As a command"), lines);

/**
 * The same for what a screen shows, folded away.
 * @param {Call[]} calls
 */
export const asCommand = (...calls) => foldedCommands(commands(calls));

/** @param {string} title @param {Child[]} content */
export const empty = (title, ...content) => h("div", "empty", h("p", "title", title), content);

/** @param {string} lacks @param {string} what */
export const forbidden = (lacks, what) => empty(`You may not ${what}`, h("p", "", `That needs ${lacks}.`));

/**
 * What helps, for errors whose own text cannot know it.
 * @type {Record<string, string>}
 */
const HINTS = {
  foreign_page:
    "If a proxy is in between, it must pass the header Host on, with its port. For nginx: proxy_set_header Host $http_host;",
  no_quorum: "If this lasts, the screen Cluster tells which nodes are missing.",
  no_leader: "If this lasts, the screen Cluster tells which nodes are missing.",
  permission_denied: "Your name in the top bar shows your rights.",
  not_kv: "The state machine main has a module that is no key-value store.",
};

/**
 * An error. One that leaves the outcome open is not shown as a failure.
 * @param {unknown} error @param {Child[]} actions
 */
export function problem(error, ...actions) {
  const known =
    error instanceof ApiError
      ? error
      : new ApiError({ detail: error instanceof Error ? error.message : String(error) });
  /** @type {Record<string, string>} */
  const titles = {
    unknown: "The outcome is unknown: this may have taken effect, or may still do so.",
    applied: "This has taken effect, but its answer is lost.",
  };
  const title = titles[known.outcome ?? ""];
  // The node cannot tell a short election from the loss of its majority, and promises a new leader in both cases.
  const missing = lacksMajority(known) && missingMajority();
  const message = missing ? `${missing}. No leader can be elected until more nodes are back.` : known.message;
  const box = notice(
    title ? "warn" : "bad",
    title && h("p", "title", title),
    h(
      "p",
      "",
      message.replace(/^[a-z](?![\w-]*[_/.=])/, (letter) => letter.toUpperCase()),
    ),
    known.data !== undefined && h("p", "", "Data: ", h("code", "", jsonText(known.data))),
    known.advice.map((it) => h("p", "", it)),
    missing
      ? h("p", "", "The screen Cluster tells which nodes are missing.")
      : HINTS[known.code] && h("p", "", HINTS[known.code]),
    known.requestId && h("p", "hint", `${known.code} · request ${known.requestId}`),
    actions.length > 0 && h("div", "buttons", actions),
  );
  box.setAttribute("role", "alert");
  return box;
}

/** @param {string} label @param {string[]} heads A `#` in front aligns a column as numbers. @param {Child[][]} rows */
export function table(label, heads, rows) {
  /** @param {number} column */
  const kind = (column) => (heads[column].startsWith("#") ? "number" : heads[column] ? null : "actions");
  const head = heads.map((text, at) =>
    h("th", { scope: "col", class: kind(at) }, text.replace("#", "") || h("span", "hidden", "Actions")),
  );
  const body = rows.map((row) =>
    h(
      "tr",
      "",
      row.map((cell, at) => h("td", { class: kind(at), "data-head": heads[at].replace("#", "") }, h("div", "", cell))),
    ),
  );
  return h("table", { "aria-label": label }, h("thead", "", h("tr", "", head)), h("tbody", "", body));
}

/** @param {string} label @param {[name: string, href: string, isChosen: boolean][]} links */
export const tabs = (label, links) =>
  h(
    "nav",
    { class: "tabs", "aria-label": label },
    links.map(([name, href, isChosen]) => h("a", { href, "aria-current": isChosen && "page" }, name)),
  );

/** @param {[string, Child][]} pairs */
export const facts = (pairs) =>
  h(
    "dl",
    "facts",
    pairs.map(([name, value]) => h("div", "", h("dt", "", name), h("dd", "", value))),
  );

/** Characters that two names may share before their rest could be out of sight, and those that stay before the difference. */
const [MAX_SHARED, LEAD] = [16, 4];

/**
 * A name in one line of a sorted list. If it is too long, the part that it shares with a neighbour is cut first.
 * @param {string} name @param {(string | undefined)[]} neighbours
 */
export function distinct(name, neighbours, kind = "") {
  const sharedWith = (other = "") => {
    let length = 0;
    while (length < name.length && name[length] === other[length]) length++;
    return other === name ? 0 : length;
  };
  const shared = Math.max(0, ...neighbours.map(sharedWith));
  if (shared <= MAX_SHARED) return h("span", kind, name);
  const start = [...name.slice(0, shared)].slice(0, -LEAD).join("");
  return h(
    "span",
    { class: `${kind} distinct`, title: name },
    h("span", "", start),
    h("span", "", name.slice(start.length)),
  );
}
