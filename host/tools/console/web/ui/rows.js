// A list of any length, with only the visible rows in the DOM.

import { h, patch } from "../lib/dom.js";

/** As in the style sheet, in px. */
const HEIGHT = 32;

/** Rows above and below the visible ones. */
const SPARE = 8;

/**
 * @typedef {object} Source
 * @property {() => number} length
 * @property {(index: number) => Child} row
 * @property {(index: number) => boolean} isChosen
 * @property {(index: number) => void} choose
 * @property {() => void} [leave] For the arrow to the left.
 * @property {() => void} nearEnd
 */

export class Rows extends HTMLElement {
  /** The row that the keyboard is at. */
  active = 0;
  inner = h("div", { role: "none" });
  resizes = new ResizeObserver(() => this.draw());

  /** @param {string} label @param {Source} source */
  constructor(label, source) {
    super();
    this.source = source;
    this.label = label;
    this.addEventListener("scroll", () => this.draw());
    this.addEventListener("keydown", (event) => this.press(event));
    this.addEventListener("click", ({ target }) => {
      const row = target instanceof Element && target.closest("[aria-posinset]");
      if (!row) return;
      this.active = Number(row.ariaPosInSet) - 1;
      source.choose(this.active);
    });
  }

  connectedCallback() {
    Object.assign(this, { role: "listbox", ariaLabel: this.label, tabIndex: 0 });
    this.append(this.inner);
    this.resizes.observe(this);
  }

  disconnectedCallback() {
    this.resizes.disconnect();
  }

  /** The index of the first visible row. */
  get top() {
    return Math.floor(this.scrollTop / HEIGHT);
  }

  /**
   * Follows the visible rows, after so many were added above them.
   * @param {number} rows
   */
  shift(rows) {
    /** @type {number} */
    const top = this.scrollTop + rows * HEIGHT;
    this.inner.style.height = `${this.source.length() * HEIGHT}px`;
    if (rows) this.scrollTop = top;
    this.active += rows;
    this.draw();
  }

  /**
   * Moves the keyboard to a row, and scrolls to it.
   * @param {number} index
   */
  reveal(index) {
    this.inner.style.height = `${this.source.length() * HEIGHT}px`;
    this.active = Math.max(0, Math.min(this.source.length() - 1, index));
    const top = this.active * HEIGHT;
    this.scrollTop = Math.max(top + HEIGHT - this.clientHeight, Math.min(this.scrollTop, top));
    this.draw();
  }

  /** The index after the last row that is drawn. */
  get end() {
    return Math.ceil((this.scrollTop + this.clientHeight) / HEIGHT) + SPARE;
  }

  draw() {
    const length = this.source.length();
    const [first, end] = [Math.max(0, this.top - SPARE), Math.min(length, this.end)];
    this.active = Math.max(0, Math.min(this.active, length - 1));
    this.inner.style.height = `${length * HEIGHT}px`;
    this.inner.style.paddingTop = `${first * HEIGHT}px`;
    const rows = [];
    for (let at = first; at < end; at++) {
      const state = { "aria-posinset": at + 1, "aria-setsize": -1, "aria-selected": String(this.source.isChosen(at)) };
      rows.push(
        h(
          "div",
          { role: "option", id: `row-${at}`, class: at === this.active ? "active" : null, ...state },
          this.source.row(at),
        ),
      );
    }
    patch(this.inner, rows);
    if (this.active >= first && this.active < end) this.setAttribute("aria-activedescendant", `row-${this.active}`);
    else this.removeAttribute("aria-activedescendant");
    if (this.isConnected && length - this.end < 50) this.source.nearEnd();
  }

  /** @param {KeyboardEvent} event */
  press(event) {
    const page = Math.floor(this.clientHeight / HEIGHT);
    const step = { ArrowDown: 1, ArrowUp: -1, PageDown: page, PageUp: -page, Home: -Infinity, End: Infinity }[
      event.key
    ];
    if (event.altKey || event.ctrlKey || event.metaKey) return;
    if (step !== undefined) this.reveal(this.active + step);
    else if (["Enter", " ", "ArrowRight"].includes(event.key) && this.source.length()) this.source.choose(this.active);
    else if (["ArrowLeft", "Backspace"].includes(event.key)) this.source.leave?.();
    else return;
    event.preventDefault();
  }
}
customElements.define("rkv-rows", Rows);
