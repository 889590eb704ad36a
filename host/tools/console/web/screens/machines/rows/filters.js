// The conditions on rows. Each is kept as the node and `rkv machine rows --where` take it, such as `show=1`.

import { fill, h } from "../../../lib/dom.js";
import { parseTime } from "../../../lib/exact.js";
import { button, chip, problem } from "../../../ui/parts.js";
import { EXAMPLES, steadyOf } from "./cells.js";

const COMPARISONS = { "=": "=", "!=": "≠", "<": "<", "<=": "≤", ">": ">", ">=": "≥" };

/** @param {Column} column @returns {[symbol: string, label: string][]} */
function operatorsOf({ type, nullable }) {
  const comparisons = Object.entries(COMPARISONS).slice(0, ["json", "boolean"].includes(type) ? 2 : undefined);
  const start = ["json", "boolean", "number", "steady"].includes(type) ? [] : Object.entries({ "^=": "begins with" });
  const nulls = nullable ? Object.entries({ "=null": "is null", "!=null": "is not null" }) : [];
  return type === "string" ? [...start, ...comparisons, ...nulls] : [...comparisons, ...start, ...nulls];
}

/** @param {Table} table @param {Column} column @param {string} symbol @param {string} text */
function condition(table, { name, type }, symbol, text) {
  if (symbol.endsWith("null")) return name + symbol;
  if (type === "steady") {
    const steady = steadyOf(table, text.trim());
    if (steady === null) throw new Error(`The field ${name} is compared with a time such as ${EXAMPLES.steady}.`);
    // Every steady time is later than one before the start of the clock.
    return name + (steady.startsWith("-") ? (/^[>!]/.test(symbol) ? ">=0" : "<0") : symbol + steady);
  }
  if (
    type === "date-time" &&
    /^\d{4}-\d\d-\d\d/.test(text.trim()) &&
    parseTime(`${text.trim().slice(0, 10)} 12:00`) === null
  )
    throw new Error(`There is no day ${text.trim().slice(0, 10)}.`);
  // The node trims a value without quotes, and gives some of them another meaning.
  const needsQuotes = type === "string" && /^$|^null$|^["=>\s]|\s$/.test(text);
  return name + symbol + (needsQuotes ? JSON.stringify(text) : text.trim());
}

/** @param {string} text */
function worded(text) {
  const [, field, symbol, value] = /^(.*?)(!=|<=|>=|\^=|=|<|>)(.*)$/s.exec(text) ?? [];
  if (!symbol) return text;
  if (value === "null" && ["=", "!="].includes(symbol)) return `${field} is ${symbol === "=" ? "" : "not "}null`;
  return `${field} ${{ ...COMPARISONS, "^=": "begins with" }[symbol]} ${value}`;
}

/** @param {string[]} conditions @param {(conditions: string[]) => void} change */
export const filterChips = (conditions, change) =>
  conditions.length > 0 && [
    conditions.map((it) =>
      chip(worded(it), `Remove the filter ${worded(it)}`, () => change(conditions.filter((other) => other !== it))),
    ),
    conditions.length > 1 && button("Remove all filters", () => change([]), { kind: "quiet" }),
  ];

/** @param {Table} table @param {(condition: string) => void} add */
export function filterForm(table, add) {
  const column = () => table.columns[field.selectedIndex];
  const trouble = h("div");
  const adjustValue = () => {
    value.disabled = operator.value.endsWith("null");
    value.placeholder = column().type === "boolean" ? "true or false" : (EXAMPLES[column().type] ?? "Value");
  };
  const adjust = () => {
    fill(
      operator,
      operatorsOf(column()).map(([symbol, label]) => h("option", { value: symbol }, label)),
    );
    adjustValue();
  };
  /** @type {HTMLSelectElement} */
  const field = h(
    "select",
    { "aria-label": "Field of the filter", change: adjust },
    table.columns.map((it) => h("option", "", it.name)),
  );
  const operator = h("select", { "aria-label": "Comparison", change: adjustValue });
  const value = h("input", { "aria-label": "Value of the filter", spellcheck: "false", autocomplete: "off" });
  /** @param {Event} event */
  const submit = (event) => {
    event.preventDefault();
    try {
      add(condition(table, column(), operator.value, value.value));
      value.value = "";
      fill(trouble);
    } catch (error) {
      fill(trouble, problem(error));
    }
  };
  adjust();
  const controls = h("div", "bar", field, operator, value, h("button", { type: "submit" }, "Filter"));
  return h("form", { class: "filter", submit }, controls, trouble);
}
