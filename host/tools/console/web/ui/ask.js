// Every change goes through a dialog, which shows what will happen and the same as command lines.

import { send } from "../lib/api.js";
import { readAgain } from "../lib/current.js";
import { fill, h } from "../lib/dom.js";
import { running } from "../lib/work.js";
import { open, tell } from "./dialog.js";
import { actionForm, input, valuesOf } from "./form.js";
import { button, commands, foldedCommands, notice, problem, toast } from "./parts.js";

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
 * @property {(call: Call, values: Values) => Promise<unknown>} [send] Sends one of `calls`.
 * @property {(values: Values, signal: AbortSignal, progress: (text: string) => void, calls: Call[]) => Promise<unknown>} [run] In place of sending `calls`, for work that can be stopped.
 * @property {(answer: any, values: Values) => string | void | Promise<string | void>} done Returns what to tell the user. Throws if the answer is a refusal.
 * @property {boolean} [isEditor] Whether `content` has the fields.
 * @property {string} [kind]
 */

class Question {
  lines = h("div", "commands");
  fault = h("p", "hint");
  outcome = h("div", { "aria-live": "polite" });
  preview = h("div", "stack");
  typed = input({ name: "typed", label: "" });
  /**
   * Kept while the values stay, so that a repetition has the same idempotency key and skips what is done.
   * @type {Call[] | null}
   */
  left = null;
  isBusy = false;
  isTouched = false;
  hasText = false;

  /** @param {Action} action @param {() => void} close @param {AbortSignal} signal */
  constructor(action, close, signal) {
    this.action = action;
    this.close = close;
    this.signal = signal;
    this.submit = h("button", { type: "submit", class: action.isDangerous ? "danger" : "primary" }, action.submit);
    this.cancel = button("Cancel", close);
    // With the focus on Cancel, no key that is held down can confirm a deletion.
    this.cancel.autofocus = Boolean(action.isDangerous && !action.typed && !action.fields);
    this.submit.autofocus = !action.isDangerous && !action.fields;
    const listeners = {
      input: (/** @type {Event} */ event) => this.noteInput(event),
      // What is typed now would not be sent, and would vanish with the dialog.
      beforeinput: (/** @type {Event} */ event) => this.isBusy && event.preventDefault(),
      keydown: (/** @type {KeyboardEvent} */ event) =>
        event.key === "Enter" && (event.ctrlKey || event.metaKey) && !action.isDangerous && this.form.requestSubmit(),
    };
    /** @type {HTMLFormElement} */
    this.form = actionForm(
      listeners,
      () => this.attempt(),
      [action.content, action.fields?.map(input), this.preview, this.typed, this.fault, this.outcome],
      foldedCommands(this.lines),
      h("div", "buttons", this.cancel, this.submit),
    );
    this.update();
  }

  get runningLoss() {
    return `"${this.action.title}" is still running.`;
  }

  loss() {
    return this.isBusy
      ? this.runningLoss
      : this.hasText && `What you have typed in "${this.action.title}" is not saved.`;
  }

  /** @param {Event} event */
  noteInput({ target }) {
    this.isTouched = true;
    this.hasText ||= target instanceof Element && target.matches("textarea, input:not([type=checkbox], [name=typed])");
    this.update();
  }

  update() {
    const [{ action, typed }, values] = [this, valuesOf(this.form)];
    this.left = null;
    let word = "";
    try {
      fill(this.preview);
      word = (typeof action.typed === "function" ? action.typed(values) : action.typed) ?? "";
      fill(this.preview, action.preview?.(values));
      fill(this.lines, commands(action.calls(values)));
      fill(this.fault);
    } catch (error) {
      fill(this.lines);
      // An empty form is not a mistake yet.
      const isEmpty = !this.isTouched && (action.fields || action.isEditor);
      fill(this.fault, error instanceof Error && !isEmpty && error.message);
    }
    typed.hidden = !word;
    fill(typed.children[0], "Type ", h("code", "", word), " to confirm");
    this.submit.disabled = word !== "" && values.typed !== word;
  }

  /** @param {Values} values */
  async carryOut(values) {
    const { action } = this;
    this.left ??= action.calls(values);
    const queue = this.left;
    if (action.run) return action.run(values, this.signal, (text) => fill(this.outcome, notice("plain", text)), queue);
    let answer;
    for (; queue.length; queue.shift()) answer = await (action.send ? action.send(queue[0], values) : send(queue[0]));
    return answer;
  }

  /** @returns {Promise<undefined>} */
  async attempt() {
    if (this.submit.disabled) return;
    const [{ action }, values] = [this, valuesOf(this.form)];
    this.isBusy = true;
    fill(this.outcome, notice("plain", "Working…"));
    fill(this.cancel, action.run ? "Stop" : "Close");
    try {
      const answer = await running(this.runningLoss, () => this.carryOut(values)).finally(readAgain);
      // If `done` finds a refusal in the answer, the next attempt is a new request.
      this.left = null;
      const told = await action.done(answer, values);
      this.close();
      if (told) toast(told);
    } catch (error) {
      fill(this.fault);
      // A request that was sent goes on after its dialog is closed.
      if (this.signal.aborted) tell(action.title, problem(error));
      else fill(this.outcome, problem(error));
    }
    this.isBusy = false;
    fill(this.cancel, this.hasText ? "Discard" : "Close");
  }
}

/**
 * Asks before an action, carries it out, and stays open with the error if that fails. An `input` event on the form that it
 * returns makes it compute the calls again.
 * @param {Action} action
 */
export function ask(action) {
  /** @type {Question | undefined} */
  let question;
  /** @param {() => void} close @param {AbortSignal} signal */
  const build = (close, signal) => {
    question = new Question(action, close, signal);
    return question.form;
  };
  const dialog = open(action.title, build, { kind: action.kind, loss: () => question?.loss() ?? false });
  const first = dialog.querySelector(".field:not([hidden]) :is(input, select, textarea):not([readonly], :disabled)");
  if (first instanceof HTMLElement) first.focus();
  return /** @type {HTMLFormElement} */ (question?.form);
}
