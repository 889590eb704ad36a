// Every change goes through a dialog, which shows what will happen and the same as command lines.

import { send } from "../lib/api.js";
import { fill, h, view } from "../lib/dom.js";
import { button, commands, copyable, foldedCommands, input, notice, problem, toast, valuesOf } from "./parts.js";

/** @param {string} title @param {(close: () => void, signal: AbortSignal) => Child} build @param {string} kind */
export function open(title, build, kind = "") {
  const close = () => dialog.close();
  /** @type {HTMLDialogElement} */
  const dialog = h("dialog", { class: kind || null, "aria-label": title, close: () => dialog.remove() });
  fill(
    dialog,
    view("", (signal) => [h("h2", "", title), build(close, signal)]),
  );
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

/**
 * A dialog that asks nothing.
 * @param {string} title @param {Child[]} content
 */
export const tell = (title, ...content) =>
  open(title, (close) => [content, h("div", "buttons", button("Close", close))]);

/**
 * @typedef {object} Action
 * @property {string} title
 * @property {Child} [content] What will happen.
 * @property {Field[]} [fields]
 * @property {(values: Values) => Child} [preview] What will happen with these values.
 * @property {(values: Values) => Call[]} calls Sent one after the other. May throw for values that make no sense.
 * @property {string} submit
 * @property {boolean} [isDangerous]
 * @property {string | ((values: Values) => string)} [typed] What the user has to type first.
 * @property {(values: Values, signal: AbortSignal, progress: (text: string) => void, calls: Call[]) => Promise<unknown>} [run] In place of sending `calls`.
 * @property {(answer: any, values: Values) => string | void | Promise<string | void>} done Returns what to tell the user.
 * @property {boolean} [keepsText] Whether Escape leaves the dialog open once the user has typed something.
 * @property {string} [kind]
 */

/**
 * Asks before an action, carries it out, and stays open with the error if that fails.
 * @param {Action} action
 */
export function ask(action) {
  /** @param {() => void} close @param {AbortSignal} signal */
  const build = (close, signal) => {
    const [lines, fault, outcome] = [h("div", "commands"), h("p", "hint"), h("div", { "aria-live": "polite" })];
    const folded = foldedCommands(lines);
    const preview = h("div", "stack");
    const typed = input({ name: "typed", label: "" });
    const submit = h("button", { type: "submit", class: action.isDangerous ? "danger" : "primary" }, action.submit);
    const cancel = button("Cancel", close);
    /**
     * Kept while the values stay, so that a repetition has the same idempotency key and skips what is done.
     * @type {Call[] | null}
     */
    let left = null;
    let [isBusy, hasText] = [false, false];

    const update = () => {
      const values = valuesOf(form);
      const word = (typeof action.typed === "function" ? action.typed(values) : action.typed) ?? "";
      typed.hidden = !word;
      fill(typed.children[0], "Type ", h("code", "", word), " to confirm");
      submit.disabled = word !== "" && values.typed !== word;
      left = null;
      try {
        fill(preview);
        fill(preview, action.preview?.(values));
        fill(lines, commands(action.calls(values)));
        fill(fault);
      } catch (error) {
        fill(lines);
        // An empty form is not a mistake yet.
        fill(fault, error instanceof Error && (hasText || !action.keepsText) && error.message);
      }
    };

    /** @param {Values} values */
    const carryOut = async (values) => {
      if (!left) left = action.calls(values);
      if (action.run) return action.run(values, signal, (text) => fill(outcome, notice("plain", text)), left);
      let answer;
      for (const queue = left; queue.length; queue.shift()) answer = await send(queue[0]);
      return answer;
    };

    /** @param {Event} event */
    const onSubmit = async (event) => {
      event.preventDefault();
      if (isBusy || submit.disabled) return;
      const values = valuesOf(form);
      isBusy = true;
      fill(outcome, notice("plain", "Working…"));
      fill(cancel, action.run ? "Stop" : "Close");
      try {
        const answer = await carryOut(values);
        const told = await action.done(answer, values);
        close();
        if (told) toast(told);
      } catch (error) {
        // What `calls` has thrown stands there already.
        if (!left) fill(fault);
        // A request that was sent goes on after its dialog is closed.
        if (signal.aborted) tell(action.title, problem(error));
        else fill(outcome, problem(error));
      }
      isBusy = false;
      fill(cancel, "Close");
    };

    const onInput = () => {
      hasText = true;
      update();
    };
    /** @param {KeyboardEvent} event */
    const keydown = (event) => {
      if (event.key === "Enter" && (event.ctrlKey || event.metaKey) && action.keepsText) form.requestSubmit();
    };
    /** @param {KeyboardEvent} event */
    const guard = (event) => {
      if (event.key !== "Escape" || !hasText || !form.closest("dialog:last-of-type")) return;
      event.preventDefault();
      fill(outcome, notice("plain", `What you have typed is not saved. ${cancel.textContent} discards it.`));
    };
    if (action.keepsText) addEventListener("keydown", guard, { signal });

    // With the focus on Cancel, no key that is held down can confirm a deletion.
    cancel.autofocus = Boolean(action.isDangerous && !action.typed && !action.fields);
    submit.autofocus = !action.isDangerous && !action.fields;
    const form = h(
      "form",
      { input: onInput, keydown, submit: onSubmit },
      action.content,
      action.fields?.map(input),
      preview,
      typed,
      fault,
      outcome,
      folded,
      h("div", "buttons", cancel, submit),
    );
    update();
    return form;
  };
  const dialog = open(action.title, build, action.kind);
  const first = dialog.querySelector(".field:not([hidden]) :is(input, select, textarea)");
  if (first instanceof HTMLElement) first.focus();
  return dialog;
}

/**
 * Shows a secret that cannot be read again.
 * @param {string} title @param {string} secret @param {string} text
 */
export function showOnce(title, secret, text) {
  open(title, (close) => [
    h("p", "", text),
    copyable(secret, "the secret"),
    notice("warn", "Copy it now. It is shown only once."),
    h("div", "buttons", button("Done", close, { kind: "primary" })),
  ]);
}
