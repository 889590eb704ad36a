// Forms and their fields.

import { h } from "../lib/dom.js";
import { fitsTextArea, isCrlf } from "../lib/exact.js";
import { once } from "../lib/once.js";
import { toast } from "./parts.js";

/** After an action has taken effect, a second Enter within this time is a slip. */
const QUIET_MS = 500;

/** Numbers the fields, for their labels. */
let fields = 0;

/** @typedef {HTMLInputElement | HTMLTextAreaElement | HTMLSelectElement} Control */

/** @param {Element} control @returns {HTMLInputElement | null | undefined} */
const crlfBox = (control) => control.parentElement?.querySelector(".line-ends input");

/**
 * The text of a control, with the line ends that it was given.
 * @param {Control} control
 */
export const textOf = (control) => (crlfBox(control)?.checked ? control.value.replaceAll("\n", "\r\n") : control.value);

/** @param {Control} control @param {string} text */
function noteLineEnds(control, text) {
  const box = crlfBox(control);
  if (!box?.parentElement) return;
  box.checked = isCrlf(text);
  box.parentElement.hidden = !box.checked;
}

/** @param {Control} control @param {string} text */
export function setText(control, text) {
  control.value = text;
  noteLineEnds(control, text);
}

/**
 * A text area knows only LF. This box goes beside it, appears for text that has come with CRLF, and keeps that.
 * @param {HTMLTextAreaElement} area
 */
export function lineEnds(area) {
  area.addEventListener("paste", (event) => {
    const pasted = event.clipboardData?.getData("text/plain") ?? "";
    const rest = area.value.slice(0, area.selectionStart) + area.value.slice(area.selectionEnd);
    if (!fitsTextArea(pasted)) {
      event.preventDefault();
      toast("Nothing was pasted: this field would change the text's mixed line ends. Use a file, JSON or hex.");
    } else if (pasted.includes("\n") && !rest.includes("\n")) noteLineEnds(area, pasted);
  });
  return h("label", { class: "line-ends", hidden: true }, h("input", { type: "checkbox" }), "Lines end with CRLF");
}

/** @param {KeyboardEvent & { target: HTMLTextAreaElement }} event */
function submitOnEnter(event) {
  if (event.key !== "Enter" || event.shiftKey || event.isComposing || event.target.value.includes("\n")) return;
  event.preventDefault();
  event.target.form?.requestSubmit();
}

/** @param {Field} field @returns {Control} */
function controlOf({ name, type = "text", options, required }) {
  if (options) {
    const choice = h("select", { name, required });
    // As a property, since an attribute would have invisible characters escaped.
    for (const [value, text] of options) choice.append(Object.assign(h("option", "", text), { value }));
    return choice;
  }
  const autocomplete = type === "password" ? "new-password" : "off";
  const shared = { name, required, spellcheck: "false", autocapitalize: "off", autocomplete };
  if (type === "line") return h("textarea", { ...shared, rows: 1, keydown: submitOnEnter });
  return type === "textarea" ? h("textarea", { ...shared, rows: 6 }) : h("input", { ...shared, type });
}

/** @param {Field} field */
export function input(field) {
  const { label, type = "text", value, hint, isData } = field;
  const [control, id] = [controlOf(field), `field-${++fields}`];
  control.id = id;
  if (hint) control.setAttribute("aria-describedby", `${id}-hint`);
  const parts = [h("label", { for: id }, label), control];
  const element = h(
    "div",
    `field ${type}`,
    type === "checkbox" ? parts.reverse() : parts,
    hint && h("p", { class: "hint", id: `${id}-hint` }, hint),
    isData && control instanceof HTMLTextAreaElement && lineEnds(control),
  );
  if (value && type !== "checkbox") setText(control, value);
  return element;
}

/** @param {HTMLFormElement} form @param {string} name */
export const controlIn = (form, name) => /** @type {Control | null} */ (form.elements.namedItem(name));

/** @param {HTMLFormElement} form @returns {Values} */
export const valuesOf = (form) =>
  Object.fromEntries(
    [...new FormData(form)].map(([name, value]) => {
      const control = controlIn(form, name);
      return [name, control instanceof HTMLTextAreaElement ? textOf(control) : String(value)];
    }),
  );

/** @param {HTMLFormElement} form @param {Values} values Of texts and choices. */
export function setValues(form, values) {
  for (const [name, text] of Object.entries(values)) {
    const control = controlIn(form, name);
    if (control) setText(control, text);
  }
}

/**
 * A form that runs its action once, however often it is submitted meanwhile.
 * @param {import("../lib/dom.js").Attributes} attributes
 * @param {() => Promise<boolean | undefined>} act Returns true if it has changed something.
 * @param {Child[]} content
 */
export function actionForm(attributes, act, ...content) {
  let quietUntil = 0;
  const run = once(async () => {
    if (performance.now() >= quietUntil && (await act())) quietUntil = performance.now() + QUIET_MS;
  });
  const form = h("form", attributes, content);
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    run();
  });
  form.addEventListener("input", () => {
    quietUntil = 0;
  });
  return form;
}
