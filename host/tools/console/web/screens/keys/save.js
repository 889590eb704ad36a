// Saving a value. A save compares the revision, so that no edit overwrites another.

import { send } from "../../lib/api.js";
import { entryOf, shown, toText } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { h } from "../../lib/dom.js";
import { duration, packed } from "../../lib/formats.js";
import { ask } from "../../ui/ask.js";
import { open } from "../../ui/dialog.js";
import { button, notice } from "../../ui/parts.js";
import { diffView, valueView } from "../../ui/value.js";
import { noteWrite } from "./state.js";

/**
 * @typedef {object} Source Where a value comes from.
 * @property {string} [title]
 * @property {string} [lease] The lease that the key had with this value.
 * @property {{ end: () => void, merge: (theirs: Entry | null) => void }} [editor]
 */

/** @param {Bytes} key @param {Bytes} mine @param {Entry | null} base @param {Entry | null} theirs @param {Source} source */
function showConflict(key, mine, base, theirs, source) {
  /** @param {string} title @param {string} note @param {Bytes | undefined} value */
  const side = (title, note, value) =>
    h(
      "section",
      "stack",
      h("h3", "", title, h("span", "hint", ` ${note}`)),
      value === undefined ? h("p", "value hint", "There is no such key.") : valueView(value, title),
    );
  const { editor } = source;
  /** @param {() => void} close */
  const build = (close) => {
    /** @param {() => unknown} choice */
    const choose = (choice) => () => {
      close();
      choice();
      noteWrite();
    };
    return [
      h("p", "", "Nothing was saved: somebody has changed ", h("code", "", shown(key)), " meanwhile."),
      h(
        "div",
        "sides",
        side("Base", base ? `revision ${base.revision}` : "", base?.value),
        side("Theirs", theirs ? `revision ${theirs.revision}` : "", theirs?.value),
        side("Mine", "not saved", mine),
      ),
      h("h3", "", "What they have changed"),
      diffView(base?.value ?? "", theirs?.value ?? ""),
      h(
        "div",
        "buttons",
        button(
          editor ? "Keep theirs, discard mine" : "Keep theirs",
          choose(() => editor?.end()),
        ),
        button(
          "Replace theirs…",
          choose(() => reviewSave(key, mine, theirs, { ...source, lease: base?.lease ?? source.lease })),
        ),
        editor &&
          button(
            "Merge in the editor",
            choose(() => editor.merge(theirs)),
            { kind: "primary" },
          ),
      ),
    ];
  };
  open("The key has changed", build, { kind: "wide" });
}

/**
 * Why a value that was an object or array of JSON is none any more.
 * @param {Bytes} before @param {Bytes} after
 */
function jsonFault(before, after) {
  if (!/^\s*[[{]/.test(before) || packed(toText(before) ?? "") === null) return null;
  try {
    JSON.parse(toText(after) ?? "");
    return null;
  } catch (error) {
    return String(Object(error).message);
  }
}

/**
 * The fields for a value that had a lease, which the key has no longer. Without an answer it would become permanent.
 * @param {string} lease
 */
async function lifetimeQuestion(lease) {
  const left = await send(calls.lease(lease), { retries: 0 }).then(
    ({ ttl }) => ttl,
    () => 0,
  );
  const hint = left
    ? `This value had a lease, which has ${duration(left)} left. Leave this empty to attach the key to it again.`
    : "This value had a lifetime, which is over or unknown. Give it a new one, such as 30s, 5m or 7d.";
  /** @type {Field[]} */
  const fields = [
    { name: "ttl", label: "Delete it after", hint },
    { name: "permanent", label: "Keep the key permanently", type: "checkbox" },
  ];
  /** @param {Values} values */
  const answer = ({ ttl, permanent }) => {
    if (ttl ? permanent : !permanent && !left)
      throw new Error("Either give the key a lifetime, or keep it permanently.");
    return ttl || permanent ? { ttl } : { lease };
  };
  return { fields, answer };
}

/**
 * Shows what a save changes, and saves.
 * @param {Bytes} key @param {Bytes} value @param {Entry | null} base @param {Source} source
 */
export async function reviewSave(key, value, base, source) {
  const condition = base ? `Only if it still has revision ${base.revision}.` : "Only if there is still no such key.";
  const fault = base && jsonFault(base.value, value);
  const lifetime = source.lease && !base?.lease ? await lifetimeQuestion(source.lease) : undefined;
  ask({
    title: source.title ?? "Save this change",
    kind: "wide",
    content: [
      h("p", "data", shown(key)),
      fault && notice("warn", h("strong", "", "The value was valid JSON, and the new one is not. "), fault),
      diffView(base?.value ?? "", value),
      h("p", "hint", condition, base?.lease && " It keeps its lease."),
    ],
    fields: lifetime?.fields,
    calls: (values) => [calls.save(key, value, base, lifetime?.answer(values))],
    submit: fault ? "Save anyway" : "Save",
    isDangerous: Boolean(fault),
    done(/** @type {TxnDone} */ { succeeded, revision, results }) {
      if (succeeded) source.editor?.end();
      else showConflict(key, value, base, results[0].items?.map(entryOf)[0] ?? null, source);
      noteWrite();
      return succeeded ? `Saved as revision ${revision}.` : undefined;
    },
  });
}
