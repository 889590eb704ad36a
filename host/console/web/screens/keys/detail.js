// One key: its value, its history, and what can be done with it.

import { send } from "../../lib/api.js";
import { entryOf, fromBlob, shown, toArray } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { chooseFile, download, fill, h, view } from "../../lib/dom.js";
import { size } from "../../lib/formats.js";
import { forKey } from "../../lib/rights.js";
import { follow, link, route } from "../../lib/route.js";
import { ask } from "../../ui/dialog.js";
import { asCommand, button, empty, facts, forbidden, loading, notice, tabs, toast } from "../../ui/parts.js";
import { diffView, valueView } from "../../ui/value.js";
import { beginDraft, drafts, editor, reviewSave } from "./edit.js";
import { historyOf } from "./history.js";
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

/** @param {Bytes} key */
export const keyDetail = (key) =>
  view("stack", (signal) => {
    const [back, nav, trouble, content] = [
      h("a", "back", "‹ Back to the list"),
      h("div"),
      h("div"),
      h("div", "stack", loading()),
    ];
    const head = [back, h("h2", "data", shown(key))];
    const unreadable = forKey(key, "read");
    back.href = link("keys", here({ key: undefined, tab: undefined }));
    if (unreadable) return [head, forbidden(unreadable, "read this key")];
    /**
     * Undefined until it is read.
     * @type {Entry | null | undefined}
     */
    let entry;
    let [isEditing, isReading, isDue] = [false, false, false];
    const [choice, meanwhile] = [{}, h("div", { class: "stack", role: "status" })];
    // A condition reads the key, so a write needs both rights.
    const lacks = forKey(key, "read", "write");

    const edit = () => {
      beginDraft(key, entry ?? null);
      draw();
    };
    /** @param {Entry} present */
    const value = (present) => [
      factsOf(present),
      h(
        "div",
        "bar",
        button("Edit", edit, { kind: "primary", lacks }),
        button("Download", () => download(shown(key).split("/").pop() || "value", [toArray(present.value)])),
        button("Upload", () => upload(present), { lacks }),
        button("Delete", () => remove(present), { kind: "destructive", lacks }),
      ),
      valueView(present.value, "Value", choice),
      asCommand(calls.read(key, isStale())),
    ];
    const draw = () => {
      const isHistory = route().query.tab === "history";
      const draft = isHistory ? undefined : drafts.get(key);
      fill(
        nav,
        tabs("Views of the key", [
          ["Value", link("keys", here({ tab: undefined })), !isHistory],
          ["History", link("keys", here({ tab: "history" })), isHistory],
        ]),
      );
      if (entry === undefined) return;
      const hasMoved = draft && draft.base?.revision !== entry?.revision;
      const moved = `Somebody has ${entry ? "changed" : "deleted"} this key since you began.`;
      fill(
        meanwhile,
        hasMoved && notice("warn", moved, " Your edit is kept, and saving shows both."),
        draft?.origin !== undefined && [
          h("p", "", "Their change is not in your text. Add what you want to keep of it:"),
          diffView(draft.origin, draft.base?.value ?? ""),
        ],
      );
      // A change never replaces an edit in progress.
      if (draft && isEditing) return;
      const hadFocus = content.contains(document.activeElement);
      isEditing = Boolean(draft);
      if (isHistory) fill(content, historyOf(key, entry));
      else if (draft) fill(content, meanwhile, editor(key, draft, draw));
      else
        fill(
          content,
          entry
            ? value(entry)
            : empty(
                "There is no such key",
                h("p", "", "If it was deleted lately, its history has the last value."),
                button("Create it", edit, { lacks }),
              ),
        );
      if (hadFocus) (content.querySelector("textarea") ?? content.querySelector("button"))?.focus();
    };

    /** @param {number} [preview] */
    const read = async (preview) => {
      /** @type {Page} */
      const { items } = await send(calls.read(key, isStale(), preview), { signal });
      return items.length ? entryOf(items[0]) : null;
    };
    const check = async () => {
      isDue = true;
      if (isReading) return;
      for (isReading = true; isDue && !signal.aborted; ) {
        isDue = false;
        try {
          const isSame = entry !== undefined && (await read(0))?.revision === entry?.revision;
          if (!isSame) entry = await read();
          fill(trouble);
          if (isSame) continue;
          changes.dispatchEvent(new CustomEvent("read", { detail: { key, entry } }));
          draw();
        } catch (error) {
          fill(trouble, readProblem(error, check));
          if (entry === undefined) fill(content);
        }
      }
      isReading = false;
    };
    changes.addEventListener("seen", check, { signal });
    changes.addEventListener("write", draw, { signal });
    follow(signal, ["tab"], draw);
    check();
    return [head, nav, trouble, content];
  });
