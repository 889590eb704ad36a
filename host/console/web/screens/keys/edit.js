// Editing a value. A save compares the revision, so that no edit overwrites another.

import { entryOf, folderOf, fromText, shown, toText } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { fill, h } from "../../lib/dom.js";
import { hexText, indented, packed, parseHex } from "../../lib/formats.js";
import { forKey } from "../../lib/rights.js";
import { go } from "../../lib/route.js";
import { session } from "../../lib/session.js";
import { ask, open } from "../../ui/dialog.js";
import { button, notice, problem } from "../../ui/parts.js";
import { diffView, isCrlf, valueView } from "../../ui/value.js";
import { noteWrite } from "./state.js";

/**
 * `text` is what the editor has. After a conflict, `origin` is the value that the edit began with.
 * JSON in one line is edited with indentation, and `line` tells how it is put back into one line.
 * @typedef {{ gap: string, end: string }} OneLine
 * @typedef {{ base: Entry | null, text: string, form: "text" | "crlf" | "hex", line?: OneLine, origin?: Bytes }} Draft
 */

/**
 * Edits that are not saved, by key. They outlast a visit to another screen.
 * @type {Map<Bytes, Draft>}
 */
export const drafts = new Map();

/** @param {Draft} draft */
function bytesOf({ text, form, line }) {
  if (form === "hex") return parseHex(text);
  const json = line && packed(text, line.gap);
  return fromText(json ? json + line.end : form === "crlf" ? text.replaceAll("\n", "\r\n") : text);
}

/**
 * A text area turns each CR into LF, so only text with one kind of line end can be edited as text.
 * @param {Bytes} value @returns {Omit<Draft, "base">}
 */
function editable(value) {
  const text = toText(value);
  const [lines, end] = [indented(text ?? ""), text?.endsWith("\n") ? "\n" : ""];
  // Only if a save gives back the same bytes for all that was not edited.
  const gap = ["", " "].find((it) => lines && packed(lines, it) + end === text);
  if (lines && gap !== undefined) return { text: lines, form: "text", line: { gap, end } };
  if (text !== null && !/[\0\r]/.test(text)) return { text, form: "text" };
  if (text !== null && isCrlf(text) && !text.includes("\0")) return { text: text.replaceAll("\r", ""), form: "crlf" };
  return { text: hexText(value), form: "hex" };
}

/** @param {Bytes} key @param {Entry | null} base */
export function beginDraft(key, base) {
  drafts.set(key, { base, ...editable(base?.value ?? "") });
}

session.addEventListener("end", () => drafts.clear());
addEventListener("beforeunload", (event) => {
  if ([...drafts.values()].some(({ base, text }) => text !== editable(base?.value ?? "").text)) event.preventDefault();
});

/** @param {Bytes} key @param {Bytes} mine @param {Entry | null} base @param {Entry | null} theirs */
function showConflict(key, mine, base, theirs) {
  /** @param {string} title @param {string} note @param {Bytes | undefined} value */
  const side = (title, note, value) =>
    h(
      "section",
      "stack",
      h("h3", "", title, h("span", "hint", ` ${note}`)),
      value === undefined ? h("p", "value hint", "There is no such key.") : valueView(value, title),
    );
  const draft = drafts.get(key);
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
          "Keep theirs",
          choose(() => drafts.delete(key)),
        ),
        button(
          "Replace theirs…",
          choose(() => reviewSave(key, mine, theirs)),
        ),
        draft &&
          button(
            "Merge in the editor",
            choose(() => Object.assign(draft, { base: theirs, origin: draft.origin ?? base?.value ?? "" })),
            { kind: "primary" },
          ),
      ),
    ];
  };
  open("The key has changed", build, "wide");
}

/** @param {TxnDone} answer @param {Bytes} key @param {Bytes} value @param {Entry | null} base */
function afterSave(answer, key, value, base) {
  if (answer.succeeded) drafts.delete(key);
  else showConflict(key, value, base, answer.results[0].items?.map(entryOf)[0] ?? null);
  noteWrite();
  return answer.succeeded ? `Saved as revision ${answer.revision}.` : undefined;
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
 * Shows what a save changes, and saves.
 * @param {Bytes} key @param {Bytes} value @param {Entry | null} base
 */
export function reviewSave(key, value, base, { title = "Save this change" } = {}) {
  const condition = base ? `Only if it still has revision ${base.revision}.` : "Only if there is still no such key.";
  const fault = base && jsonFault(base.value, value);
  ask({
    title,
    kind: "wide",
    content: [
      h("p", "data", shown(key)),
      fault && notice("warn", h("strong", "", "The value was valid JSON, and the new one is not. "), fault),
      diffView(base?.value ?? "", value),
      h("p", "hint", condition, base?.lease && " It keeps its lease."),
    ],
    calls: () => [calls.save(key, value, base)],
    submit: fault ? "Save anyway" : "Save",
    isDangerous: Boolean(fault),
    done: (answer) => afterSave(answer, key, value, base),
  });
}

/** @param {Bytes} key @param {Draft} draft @param {() => void} onEnd */
export function editor(key, draft, onEnd) {
  const trouble = h("div");
  const review = () => {
    try {
      fill(trouble);
      reviewSave(key, bytesOf(draft), draft.base);
    } catch (error) {
      fill(trouble, problem(error));
    }
  };
  /** @param {string} text */
  const set = (text) => {
    area.value = text;
    draft.text = area.value;
  };
  const input = () => {
    draft.text = area.value;
  };
  /** @param {KeyboardEvent} event */
  const keydown = (event) => event.key === "Enter" && (event.ctrlKey || event.metaKey) && review();
  const area = h("textarea", {
    class: "value",
    "aria-label": "New value",
    spellcheck: "false",
    autocapitalize: "off",
    input,
    keydown,
  });
  set(draft.text);
  const discard = () => {
    drafts.delete(key);
    onEnd();
  };
  const note = {
    text: draft.line ? "It is saved in one line, as it was. " : "",
    crlf: "Lines keep their CRLF. ",
    hex: "The value is not plain text, so it is edited as hex. ",
  }[draft.form];
  const indent =
    draft.form !== "hex" &&
    !draft.line &&
    indented(draft.text) &&
    button("Indent JSON", () => set(indented(area.value) ?? area.value), { kind: "quiet" });
  return [
    area,
    trouble,
    h(
      "div",
      "bar",
      button("Review and save", review, { kind: "primary", lacks: forKey(key, "read", "write") }),
      button("Discard", discard),
      indent,
      h("span", "hint", note, "Ctrl-Enter reviews."),
    ),
  ];
}

/** @param {Bytes} prefix */
export function createKey(prefix) {
  const start = toText(prefix);
  /**
   * A prefix that is no text cannot be in the form.
   * @param {Values} values
   */
  const keyIn = (values) => (start === null ? prefix : "") + fromText(values.key);
  ask({
    title: "New key",
    fields: [
      {
        name: "key",
        label: start === null ? `Name after ${shown(prefix)}` : "Key",
        value: start ?? "",
        required: true,
        hint: "A / in the name makes folders.",
      },
      { name: "value", label: "Value", type: "textarea" },
      { name: "ttl", label: "Delete it after", hint: "Such as 30s, 5m or 7d. Leave it empty to keep the key." },
    ],
    calls(values) {
      const lacks = values.key && forKey(keyIn(values), "read", "write");
      if (lacks) throw new Error(`This needs ${lacks}.`);
      return [calls.save(keyIn(values), fromText(values.value), null, values.ttl)];
    },
    submit: "Create key",
    keepsText: true,
    done(answer, values) {
      if (!answer.succeeded) throw new Error("Nothing was written: this key exists already.");
      go("keys", { prefix: folderOf(keyIn(values)) || undefined, key: keyIn(values) });
      noteWrite();
      return "The key is created.";
    },
  });
}
