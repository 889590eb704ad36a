// Editing a value, and creating a key.

import { folderOf, fromText, shown, toText } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { fill, h } from "../../lib/dom.js";
import { fitsTextArea } from "../../lib/exact.js";
import { hexText, indented, packed, parseHex } from "../../lib/formats.js";
import { once } from "../../lib/once.js";
import { forKey } from "../../lib/rights.js";
import { go } from "../../lib/route.js";
import { shelf } from "../../lib/work.js";
import { ask } from "../../ui/ask.js";
import { confirmLoss } from "../../ui/dialog.js";
import { lineEnds, setText, textOf } from "../../ui/form.js";
import { button, problem } from "../../ui/parts.js";
import { reviewSave } from "./save.js";
import { noteWrite } from "./state.js";

/**
 * `text` is what the editor has. After a conflict, `origin` is the value that the edit began with.
 * JSON in one line is edited with indentation, and `line` tells how it is put back into one line.
 * @typedef {{ gap: string, end: string }} OneLine
 * @typedef {{ base: Entry | null, text: string, form: "text" | "hex", line?: OneLine, origin?: Bytes, lease?: string }} Draft
 */

/** @param {Draft} draft @param {Bytes} key */
const lossOf = ({ base, text }, key) =>
  text !== editable(base?.value ?? "").text && `Your edit of ${shown(key)} is not saved.`;

/** Edits that are not saved, by key. */
export const drafts = shelf(lossOf);

/** @param {Draft} draft */
function bytesOf({ text, form, line }) {
  if (form === "hex") return parseHex(text);
  const json = line && packed(text, line.gap);
  return fromText(json ? json + line.end : text);
}

/** @param {Bytes} value @returns {Omit<Draft, "base">} */
function editable(value) {
  const text = toText(value);
  const [lines, end] = [indented(text ?? ""), text?.endsWith("\n") ? "\n" : ""];
  // Only if a save gives back the same bytes for all that was not edited.
  const gap = ["", " "].find((it) => lines && packed(lines, it) + end === text);
  if (lines && gap !== undefined) return { text: lines, form: "text", line: { gap, end } };
  if (text === null || !fitsTextArea(text)) return { text: hexText(value), form: "hex" };
  return { text, form: "text" };
}

/** @param {Bytes} key @param {Entry | null} base */
export function beginDraft(key, base) {
  drafts.set(key, { base, lease: base?.lease, ...editable(base?.value ?? "") });
}

/** @param {Bytes} key @param {Draft} draft */
function saveDraft(key, draft) {
  /** @param {Entry | null} theirs */
  const merge = (theirs) => Object.assign(draft, { base: theirs, origin: draft.origin ?? draft.base?.value ?? "" });
  const editor = { end: () => drafts.delete(key), merge };
  return reviewSave(key, bytesOf(draft), draft.base, { lease: draft.lease, editor });
}

/** @param {Bytes} key @param {Draft} draft @param {() => void} onEnd */
export function editor(key, draft, onEnd) {
  const trouble = h("div");
  const review = once(async () => {
    try {
      fill(trouble);
      await saveDraft(key, draft);
    } catch (error) {
      fill(trouble, problem(error));
    }
  });
  /** @param {string} text */
  const set = (text) => {
    setText(area, text);
    input();
  };
  const input = () => {
    draft.text = textOf(area);
  };
  /** @param {KeyboardEvent} event */
  const keydown = (event) => event.key === "Enter" && (event.ctrlKey || event.metaKey) && review();
  const area = h("textarea", {
    class: "value",
    "aria-label": "New value",
    spellcheck: "false",
    autocapitalize: "off",
    keydown,
  });
  const field = h("div", { class: "field", input }, area, draft.form === "text" && lineEnds(area));
  set(draft.text);
  const discard = () =>
    confirmLoss([lossOf(draft, key) || []].flat(), "Discard", () => {
      drafts.delete(key);
      onEnd();
    });
  const note = {
    text: draft.line ? "It is saved in one line, as it was. " : "",
    hex: "The value is not plain text, so it is edited as hex. ",
  }[draft.form];
  const indent =
    draft.form !== "hex" &&
    !draft.line &&
    indented(draft.text) &&
    button("Indent JSON", () => set(indented(area.value) ?? area.value), { kind: "quiet" });
  return [
    field,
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
      { name: "value", label: "Value", type: "textarea", isData: true },
      { name: "ttl", label: "Delete it after", hint: "Such as 30s, 5m or 7d. Leave it empty to keep the key." },
    ],
    calls(values) {
      const lacks = values.key && forKey(keyIn(values), "read", "write");
      if (lacks) throw new Error(`This needs ${lacks}.`);
      return [calls.save(keyIn(values), fromText(values.value), null, { ttl: values.ttl })];
    },
    submit: "Create key",
    done(answer, values) {
      if (!answer.succeeded) throw new Error("Nothing was written: this key exists already.");
      go("keys", { prefix: folderOf(keyIn(values)) || undefined, key: keyIn(values) });
      noteWrite();
      return "The key is created.";
    },
  });
}
