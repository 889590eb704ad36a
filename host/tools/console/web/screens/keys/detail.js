// One key: its value, its history, and what can be done with it.

import { send } from "../../lib/api.js";
import { entryOf, fromBlob, shown, toArray } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { keepCurrent } from "../../lib/current.js";
import { chooseFile, download, fill, h, view } from "../../lib/dom.js";
import { size } from "../../lib/formats.js";
import { forKey } from "../../lib/rights.js";
import { follow, link, route } from "../../lib/route.js";
import { ask } from "../../ui/ask.js";
import { asCommand, button, empty, facts, forbidden, loading, notice, tabs, toast } from "../../ui/parts.js";
import { diffView, valueView } from "../../ui/value.js";
import { beginDraft, drafts, editor } from "./edit.js";
import { historyOf } from "./history.js";
import { reviewSave } from "./save.js";
import { changes, here, isStale, noteWrite, readProblem } from "./state.js";

/** No node takes a larger body. */
const MAX_UPLOAD = 32 << 20;

/** @param {Entry} entry */
function remove(entry) {
  ask({
    title: "Delete this key",
    content: [
      h("p", "data", shown(entry.key)),
      h("p", "", `Only if it still has revision ${entry.revision}. Its history can bring it back for a while.`),
    ],
    calls: () => [calls.remove(entry)],
    submit: "Delete key",
    isDangerous: true,
    done(answer) {
      noteWrite();
      if (!answer.succeeded)
        throw new Error("Nothing was deleted: the key has changed meanwhile. Close this to see it.");
      return "The key is deleted.";
    },
  });
}

/** @param {Entry} entry */
function upload(entry) {
  chooseFile(async (file) => {
    if (file.size > MAX_UPLOAD) toast(`${file.name} has ${size(file.size)}, which is more than any value can have.`);
    else reviewSave(entry.key, await fromBlob(file), entry, { title: `Replace the value by ${file.name}` });
  });
}

/** @param {Entry} entry */
const factsOf = (entry) =>
  facts([
    ["Revision", entry.revision],
    ["Created in", entry.created],
    ["Version", entry.version],
    ["Size", size(entry.size)],
    ["Lease", entry.lease ? h("a", { class: "data", href: link("leases", { id: entry.lease }) }, entry.lease) : "none"],
  ]);

/**
 * Calls `show` with the key, or with null if there is none, at first and after each change.
 * @param {Bytes} key @param {AbortSignal} signal @param {(entry: Entry | null) => void} show @param {(problem: Child) => void} report
 */
function followKey(key, signal, show, report) {
  /** @type {Entry | null | undefined} */
  let entry;
  let [isReading, isDue] = [false, false];
  /** @param {number} [preview] */
  const read = async (preview) => {
    /** @type {Page} */
    const { items } = await send(calls.read(key, isStale(), preview), { signal });
    return items.length ? entryOf(items[0]) : null;
  };
  const check = async () => {
    isDue = true;
    if (isReading) return true;
    let isDone = true;
    for (isReading = true; isDue && !signal.aborted; ) {
      isDue = false;
      try {
        const isSame = entry !== undefined && (await read(0))?.revision === entry?.revision;
        if (!isSame) entry = await read();
        report(null);
        if (!isSame && !signal.aborted) show(entry ?? null);
      } catch (error) {
        report(readProblem(error, check));
        isDone = false;
      }
    }
    isReading = false;
    return isDone;
  };
  // The list's watch is quicker, but a link can name a key outside of its folder.
  changes.addEventListener("seen", check, { signal });
  keepCurrent(signal, check);
}

/** @param {Entry} entry @param {() => void} edit @param {{ format?: string }} choice */
function valueTab(entry, edit, choice) {
  // A condition reads the key, so a write needs both rights.
  const lacks = forKey(entry.key, "read", "write");
  return [
    factsOf(entry),
    h(
      "div",
      "bar",
      button("Edit", edit, { kind: "primary", lacks }),
      button("Download", () => download(shown(entry.key).split("/").pop() || "value", [toArray(entry.value)])),
      button("Upload", () => upload(entry), { lacks }),
      button("Delete", () => remove(entry), { kind: "destructive", lacks }),
    ),
    valueView(entry.value, "Value", choice),
    asCommand(calls.read(entry.key, isStale())),
  ];
}

/** @param {Bytes} key @param {() => void} edit */
const missing = (key, edit) =>
  empty(
    "There is no such key",
    h("p", "", "If it was deleted lately, its history has the last value."),
    button("Create it", edit, { lacks: forKey(key, "read", "write") }),
  );

/** @param {import("./edit.js").Draft} draft @param {Entry | null} entry */
const sinceEdit = (draft, entry) => [
  draft.base?.revision !== entry?.revision &&
    notice(
      "warn",
      `Somebody has ${entry ? "changed" : "deleted"} this key since you began. Your edit is kept, and saving shows both.`,
    ),
  draft.origin !== undefined && [
    h("p", "", "Their change is not in your text. Add what you want to keep of it:"),
    diffView(draft.origin, draft.base?.value ?? ""),
  ],
];

/** @param {boolean} isHistory */
const viewsOfKey = (isHistory) =>
  tabs("Views of the key", [
    ["Value", link("keys", here({ tab: undefined })), !isHistory],
    ["History", link("keys", here({ tab: "history" })), isHistory],
  ]);

/** @param {Bytes} key */
export const keyDetail = (key) =>
  view("stack", (signal) => {
    const [nav, trouble, content] = [h("div"), h("div"), h("div", "stack", loading())];
    const href = link("keys", here({ key: undefined, tab: undefined }));
    const head = [h("a", { class: "back", href }, "‹ Back to the list"), h("h2", "data", shown(key))];
    const unreadable = forKey(key, "read");
    if (unreadable) return [head, forbidden(unreadable, "read this key")];
    /**
     * Undefined until it is read.
     * @type {Entry | null | undefined}
     */
    let entry;
    let isEditing = false;
    const [choice, meanwhile] = [{}, h("div", { class: "stack", role: "status" })];
    const edit = () => {
      beginDraft(key, entry ?? null);
      draw();
    };
    const draw = () => {
      const isHistory = route().query.tab === "history";
      const draft = isHistory ? undefined : drafts.get(key);
      fill(nav, viewsOfKey(isHistory));
      if (entry === undefined) return;
      fill(meanwhile, draft && sinceEdit(draft, entry));
      // A change never replaces an edit in progress.
      if (draft && isEditing) return;
      const hadFocus = content.contains(document.activeElement);
      isEditing = Boolean(draft);
      if (isHistory) fill(content, historyOf(key, entry));
      else if (draft) fill(content, meanwhile, editor(key, draft, draw));
      else fill(content, entry ? valueTab(entry, edit, choice) : missing(key, edit));
      if (hadFocus) (content.querySelector("textarea") ?? content.querySelector("button"))?.focus();
    };
    /** @param {Entry | null} present */
    const show = (present) => {
      entry = present;
      changes.dispatchEvent(new CustomEvent("read", { detail: { key, entry } }));
      draw();
    };
    /** @param {Child} problem */
    const report = (problem) => {
      fill(trouble, problem);
      if (problem && entry === undefined) fill(content);
    };
    changes.addEventListener("write", draw, { signal });
    follow(signal, ["tab"], draw);
    followKey(key, signal, show, report);
    return [head, nav, trouble, content];
  });
