// The only module that makes DOM nodes. A string always becomes a text node, with invisible characters escaped.

import { escaped } from "./bytes.js";

/**
 * Functions are listeners, as in `click: () => ...`.
 * @typedef {Record<string, string | number | boolean | null | undefined | ((event: any) => unknown)>} Attributes
 */

/** @param {Child} child @returns {Node[]} */
function nodes(child) {
  if (Array.isArray(child)) return child.flatMap(nodes);
  if (child === false || child === null || child === undefined || child === "") return [];
  return [child instanceof Node ? child : document.createTextNode(escaped(String(child)))];
}

/** @template {Element} E @param {E} element @param {Attributes} attributes @param {Child[]} children */
function equip(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name, value);
    else if (value === true) element.setAttribute(name, name.startsWith("aria-") ? "true" : "");
    else if (value || value === 0 || value === "") element.setAttribute(name, escaped(String(value)));
  }
  element.append(...nodes(children));
  return element;
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes | string} attributes A string is the class.
 * @param {Child[]} children
 */
export const h = (tag, attributes = {}, ...children) =>
  equip(
    document.createElement(tag),
    typeof attributes === "string" ? { class: attributes || null } : attributes,
    children,
  );

/** @param {string} tag @param {Attributes} attributes @param {Child[]} children */
export const svg = (tag, attributes, ...children) =>
  equip(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/** @param {Element} parent @param {Child[]} children */
export function fill(parent, ...children) {
  parent.replaceChildren(...nodes(children));
}

/**
 * As `fill`, but keeps the nodes that look the same, so that an update takes neither the focus nor a selection. A button
 * that is kept also keeps its listener: that must not depend on anything but the button's name.
 * @param {Node} parent @param {Child[]} children
 */
export function patch(parent, ...children) {
  const [old, wanted] = [[...parent.childNodes], nodes(children)];
  wanted.forEach((node, at) => {
    const present = old[at];
    if (!present) parent.appendChild(node);
    else if (present.isEqualNode(node)) return;
    else if (
      node instanceof Element &&
      node.localName !== "button" &&
      present.cloneNode().isEqualNode(node.cloneNode())
    ) {
      patch(present, [...node.childNodes]);
    } else present.replaceWith(node);
  });
  for (const node of old.slice(wanted.length)) node.remove();
}

/** A part of the page with work of its own, such as requests and timers, which ends when it is removed. */
class View extends HTMLElement {
  life = new AbortController();

  disconnectedCallback() {
    this.life.abort();
  }
}
customElements.define("rkv-view", View);

/** @param {string} className @param {(signal: AbortSignal, element: HTMLElement) => Child} build */
export function view(className, build) {
  const element = equip(new View(), { class: className || null }, []);
  fill(element, build(element.life.signal, element));
  return element;
}

/**
 * Offers a file for download.
 * @param {string} name @param {BlobPart[]} parts
 */
export function download(name, parts) {
  // With another type, a value could run as a page of this origin.
  const href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

/**
 * Lets the user choose a file.
 * @param {(file: File) => unknown} use
 */
export function chooseFile(use) {
  /** @type {HTMLInputElement} */
  const input = h("input", { type: "file", change: () => input.files?.[0] && use(input.files[0]) });
  input.click();
}
