// The fields for the module and the settings of a rule.

import * as calls from "../../lib/calls.js";
import { chooseFile, h } from "../../lib/dom.js";
import { fitsTextArea, parseName } from "../../lib/exact.js";
import { ask } from "../../ui/ask.js";
import { controlIn, setValues } from "../../ui/form.js";
import { button } from "../../ui/parts.js";

/** @typedef {import("../../lib/rule-calls.js").Edits} Edits */

/** Keeps the field of a setting apart from the other fields of its form. */
const SETTING = "setting_";

/**
 * The rules that come with a node. The name of each field is that of its setting.
 * @type {Map<string, { purpose: string, settings: Field[] }>}
 */
export const READY = new Map([
  [
    "quota",
    {
      purpose: "limits the number and the size of keys",
      settings: [
        { name: "keys", label: "Most keys", hint: "Such as 1000. Leave it empty for no limit." },
        { name: "bytes", label: "Most bytes", hint: "Of keys and values, such as 10MiB. Leave it empty for no limit." },
      ],
    },
  ],
  ["write-once", { purpose: "a key can be neither changed nor deleted", settings: [] }],
  [
    "json-schema",
    {
      purpose: "each value matches a JSON Schema",
      settings: [{ name: "schema", label: "Schema", type: "textarea", isData: true }],
    },
  ],
]);

/** @type {Field} */
export const MESSAGE = { name: "message", label: "Message", hint: "It stays with this version, such as a commit." };

/** @type {Field} */
export const MODULE_ID = {
  name: "module_id",
  label: "Id of the module",
  hint: "Upload a .wasm file here. For a script, rkv module upload prints the id.",
};

/** @type {Field} */
const NEW_SETTINGS = {
  name: "new_settings",
  label: "New settings",
  type: "textarea",
  hint: "One NAME=VALUE in each line. Settings are not secret.",
};

/**
 * A ready rule has fields for the settings that it knows. Another module has one for each present setting, and one for more.
 * @param {string | undefined} ready @param {Settings} settings @returns {Field[]}
 */
export function settingFields(ready, settings = {}) {
  const [known, values] = [READY.get(ready ?? "")?.settings, new Map(Object.entries(settings))];
  /** @type {Field[]} */
  const own = known ?? [...values.keys()].map((name) => ({ name, label: name, type: "line", isData: true }));
  const fields = own.map((field) => ({ ...field, name: SETTING + field.name, value: values.get(field.name) }));
  return known ? fields : [...fields, NEW_SETTINGS];
}

/** @param {string} line @returns {Edits[0]} */
function parseAssignment(line) {
  const [name, value] = line.split(/=(.*)/s);
  if (value === undefined) throw new Error("Write each new setting as NAME=VALUE, in a line of its own.");
  return [parseName(name, "The name of a setting"), value];
}

/**
 * Only what the user has changed, so that another user's change of another setting stays.
 * @param {Field[]} fields From `settingFields`. @param {Values} values @returns {Edits}
 */
export function editsOf(fields, values) {
  /** @param {Field} field @returns {Edits} */
  const edit = ({ name, value = "" }) => {
    const text = values[name];
    if (name === NEW_SETTINGS.name) return text.split("\n").filter(Boolean).map(parseAssignment);
    const untouched = fitsTextArea(value) ? value : value.replace(/\r\n?/g, "\n");
    return text === untouched ? [] : [[name.slice(SETTING.length), text || null]];
  };
  const edits = fields.flatMap(edit);
  const twice = edits.find(([name], at) => edits.findIndex(([other]) => other === name) < at);
  if (twice) throw new Error(`The setting ${twice[0]} is given twice.`);
  return edits;
}

/** @param {string} text */
export function parseModuleId(text) {
  if (!/^[\da-f]+$/i.test(text)) throw new Error("Upload a module, or give the hex digits of its id.");
  return text;
}

/** @param {HTMLFormElement} form @param {string} name */
export const fieldIn = (form, name) => /** @type {HTMLElement} */ (controlIn(form, name)?.parentElement);

/**
 * Adds a button to the field `MODULE_ID` that fills it. The right `rules` allows an upload, but no list of the modules.
 * @param {HTMLFormElement} form
 */
export function offerUpload(form) {
  /** @param {Module} uploaded */
  const choose = ({ module }) => {
    setValues(form, { [MODULE_ID.name]: module });
    form.dispatchEvent(new Event("input"));
  };
  /** @param {File} file */
  const upload = (file) =>
    ask({ title: `Upload ${file.name}`, calls: () => [calls.upload(file)], submit: "Upload", done: choose });
  const choice = button("Upload a module", () => chooseFile(upload));
  fieldIn(form, MODULE_ID.name).append(h("div", "", choice));
}
