// Dialogs. One with typed text or running work closes only by a button, or after a question.

import { fill, h, view } from "../lib/dom.js";
import { hold, work } from "../lib/work.js";
import { button, copyable, notice } from "./parts.js";

/**
 * Each dialog, the topmost last. One that is parked is hidden until its user has signed in again.
 * @type {Map<HTMLDialogElement, { loss: () => string | false, close: () => void, isParked: boolean }>}
 */
const dialogs = new Map();

/**
 * @param {string} title @param {(close: () => void, signal: AbortSignal) => Child} build
 * @param {{ kind?: string, loss?: () => string | false }} options `loss` says what closing it would lose.
 */
export function open(title, build, { kind, loss = () => false } = {}) {
  const close = () => {
    dialogs.delete(dialog);
    if (dialog.open) dialog.close();
    else dialog.remove();
  };
  const state = { loss, close, isParked: false };
  /** @param {Event} event */
  const dismiss = (event) => {
    const lost = loss();
    if (!lost) return;
    event.preventDefault();
    confirmLoss([lost], "Discard", close);
  };
  const closed = () => dialog.open || (state.isParked && dialogs.has(dialog)) || close();
  /** @type {HTMLDialogElement} */
  const dialog = h("dialog", { class: kind, "aria-label": title, cancel: dismiss, close: closed });
  const content = view("", (signal) => {
    hold(loss, signal);
    // A browser lets a page refuse `cancel` only once in a row.
    /** @param {KeyboardEvent} event */
    const press = (event) => event.key === "Escape" && topmost() === dialog && dismiss(event);
    addEventListener("keydown", press, { signal });
    return [h("h2", "", title), build(close, signal)];
  });
  fill(dialog, content);
  dialogs.set(dialog, state);
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

const topmost = () => [...dialogs.keys()].filter((dialog) => dialog.open).at(-1);

/** Closes the dialogs that have nothing to lose. */
export function closeIdleDialogs() {
  for (const { loss, close } of dialogs.values()) if (!loss()) close();
}

/** @param {boolean} isParked */
export function parkDialogs(isParked) {
  if (isParked) closeIdleDialogs();
  for (const [dialog, state] of dialogs) {
    if (isParked) dialog.close();
    else if (state.isParked) dialog.showModal();
    state.isParked = isParked;
  }
}

work.addEventListener("discard", () => {
  for (const { close } of dialogs.values()) close();
});

/**
 * Does something that ends typed text or running work. It asks first, unless nothing is lost.
 * @param {string[]} losses @param {string} label @param {() => unknown} act
 */
export function confirmLoss(losses, label, act) {
  if (!losses.length) return act();
  open("Discard unfinished work?", (close) => {
    const keep = Object.assign(button("Keep it", close), { autofocus: true });
    const discard = () => {
      close();
      return act();
    };
    return [
      losses.map((text) => h("p", "", text)),
      h("div", "buttons", keep, button(label, discard, { kind: "danger" })),
    ];
  });
}

/**
 * A dialog that asks nothing.
 * @param {string} title @param {Child[]} content
 */
export const tell = (title, ...content) =>
  open(title, (close) => [content, h("div", "buttons", button("Close", close))]);

/**
 * Shows a secret that cannot be read again.
 * @param {string} title @param {string} secret @param {string} text
 */
export function showOnce(title, secret, text) {
  /** @param {() => void} close */
  const build = (close) => [
    h("p", "", text),
    copyable(secret, "the secret"),
    notice("warn", "Copy it now. It is shown only once."),
    h("div", "buttons", button("Done", close, { kind: "primary" })),
  ];
  open(title, build, { loss: () => `${title} cannot be shown again.` });
}
