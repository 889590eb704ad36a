// The rows of one table. The filters, the order, the page and the open row are in the URL.

import { fromText, toText } from "../../../lib/bytes.js";
import * as calls from "../../../lib/calls.js";
import { fill, h, patch, view } from "../../../lib/dom.js";
import { counted } from "../../../lib/formats.js";
import { follow, go, link, route } from "../../../lib/route.js";
import { resolved } from "../../../lib/schema.js";
import { every, refresh } from "../../../lib/time.js";
import { freshness, lastingProblem } from "../../../ui/live.js";
import { asCommand, button, distinct, empty, loading } from "../../../ui/parts.js";
import { cell, isNumeric, textOfCell } from "./cells.js";
import { editRow } from "./edit.js";
import { exportRows } from "./export.js";
import { filterChips, filterForm } from "./filters.js";
import { rowPanel } from "./panel.js";
import { countRows, keyOfRow, readPage, rowChanges } from "./source.js";

/** Rows show their age once they have been outdated for this long. */
const LIVE_MS = 4000;

/** @param {string} name */
const parameter = (name) => toText(route().query[name] ?? "") ?? "";

/** @returns {Required<Omit<RowSelection, "prefix">>} */
const selected = () => ({
  where: parameter("where").split("\n").filter(Boolean),
  index: parameter("index"),
  after: parameter("after"),
});

/**
 * The present place with some parameters changed. An empty text removes one.
 * @param {Table} table @param {Record<string, string>} changed @returns {Query}
 */
function place(table, changed) {
  const present = Object.fromEntries(["where", "index", "after", "row"].map((it) => [it, parameter(it)]));
  const all = { name: table.machine, tab: "tables", table: table.name, ...present, ...changed };
  return Object.fromEntries(Object.entries(all).map(([name, text]) => [name, fromText(text) || undefined]));
}

/** @param {Table} table @param {Row[]} rows */
function grid(table, rows) {
  const names = [...new Set([...table.columns.map((it) => it.name), ...rows.flatMap((it) => [...it.keys()])])];
  const columns = names.map((name) => table.columns.find((it) => it.name === name));
  /** @param {number} at */
  const kind = (at) => (isNumeric(columns[at]) ? "number" : null);
  /** @param {string} name @param {number} at */
  const head = (name, at) => {
    const isTimer = Object.values(table.indexes).some((it) => it.timer && it.fields[0] === name);
    const note = [isTimer ? "timer" : columns[at]?.type, table.key.includes(name) && "key"].filter(Boolean).join(", ");
    return h("th", { scope: "col", class: kind(at) }, h("strong", "", name), h("span", "", note));
  };
  /** @param {number} position @param {string} name @param {Column | undefined} column */
  const valueAt = (position, name, column) => {
    const [before, own, after] = [position - 1, position, position + 1].map((at) => rows[at]?.get(name));
    if (column?.type !== "string" || !table.key.includes(name) || !own?.startsWith('"'))
      return cell(table, column, own);
    return distinct(textOfCell(own), [before && textOfCell(before), after && textOfCell(after)]);
  };
  /** @param {Row} row @param {number} position */
  const line = (row, position) => {
    const key = keyOfRow(table, row);
    const href = link("machines", place(table, { row: key }));
    const cells = names.map((name, at) => {
      const value = valueAt(position, name, columns[at]);
      const content = at ? value : h("a", { href, "aria-label": `Open the row ${key}` }, value);
      return h("td", { class: kind(at) }, h("div", "", content));
    });
    return h("tr", { "aria-current": key === parameter("row") }, cells);
  };
  return h(
    "table",
    { "aria-label": "Rows" },
    h("thead", "", h("tr", "", names.map(head))),
    h("tbody", "", rows.map(line)),
  );
}

/**
 * A click anywhere in a row follows its link, unless it has selected text.
 * @param {MouseEvent} event
 */
function openRow({ target }) {
  if (target instanceof Element && !target.closest("a") && getSelection()?.isCollapsed)
    target.closest("tr")?.querySelector("a")?.click();
}

/** @param {ReturnType<typeof selected>} selection @param {string | null} next */
function nothing({ after, where, index }, next) {
  if (next) return empty("No match so far", h("p", "", "Next page searches further."));
  if (after) return empty("There are no further rows");
  if (where.length) return empty("No row matches the filters");
  return empty(index ? "This index has no rows" : "This table has no rows");
}

/**
 * One page of rows, which is read again after each change.
 * @param {Table} table @param {Map<string, string>} earlier The `after` of the page before each page that was visited.
 * @param {HTMLElement} total
 */
const page = (table, earlier, total) =>
  view("stack", (signal) => {
    const selection = selected();
    const [trouble, age, turns] = [h("div"), freshness(signal), h("div", "bar")];
    const body = h(
      "div",
      { class: "grid", tabindex: 0, role: "region", "aria-label": table.name, click: openRow },
      loading(),
    );
    /** @type {Awaited<ReturnType<typeof readPage>> | undefined} */
    let known;
    rowChanges.addEventListener("change", () => age.doubt(LIVE_MS), { signal });
    /** @param {string} after */
    const turn = (after) => go("machines", place(table, { after }));
    const next = () => {
      if (!known?.next) return;
      earlier.set(known.next, selection.after);
      turn(known.next);
    };
    const draw = () => {
      const before = earlier.get(selection.after);
      if (known) patch(body, grid(table, known.rows), known.rows.length === 0 && nothing(selection, known.next));
      patch(
        turns,
        h("span", "", selection.after && button("First page", () => turn(""))),
        h("span", "", before !== undefined && button("Previous page", () => turn(before))),
        h("span", "", known?.next && button("Next page", next)),
      );
    };
    refresh(signal, rowChanges, async () => {
      try {
        known = await readPage(table, selection, signal);
        age.confirm();
        fill(trouble);
        return true;
      } catch (error) {
        age.doubt();
        patch(trouble, lastingProblem(error));
        return false;
      } finally {
        body.hidden = !known;
        draw();
      }
    });
    // The cells show times relative to the present.
    every(signal, 1000, draw);
    follow(signal, ["row"], draw);
    return [
      trouble,
      body,
      h("div", "bar spread", h("div", "bar", age.element, total), turns),
      asCommand(calls.rows(table, selection)),
    ];
  });

/**
 * A count visits every row, so it is repeated less often than a page.
 * @param {Table} table
 */
const counter = (table) =>
  view("hint", (signal, element) => {
    const selection = selected();
    const count = async () => {
      const found = await countRows(table, selection, signal).catch(() => null);
      const text = found && counted(found.rows, selection.where.length ? "matching row" : "row");
      patch(element, found && !found.isExact && "at least ", text);
      return found !== null;
    };
    refresh(signal, rowChanges, count, 50);
    return null;
  });

/** @param {Table} table */
function orderChoice(table) {
  const indexes = Object.entries(table.indexes).filter(([, it]) => it.fields.length);
  const options = indexes.map(([name, { fields, timer, unique }]) =>
    h("option", { value: name }, `By ${timer ? "timer" : unique ? "unique index" : "index"} (${fields.join(", ")})`),
  );
  const change = () => go("machines", place(table, { index: choice.value, after: "" }));
  /** @type {HTMLSelectElement} */
  const choice = h(
    "select",
    { "aria-label": "Order", change },
    h("option", { value: "" }, `By key (${table.key.join(", ")})`),
    options,
  );
  return choice;
}

/** @param {Table} table @param {string} index */
function orderHints({ schema, row, columns, indexes }, index) {
  const { fields = [], nulls = false } = indexes[index] ?? {};
  const { properties = {} } = resolved(schema, row);
  const list = fields.find((it) => resolved(schema, properties[it] ?? {}).type === "array");
  const isNullable = columns.some((it) => it.name === fields[0] && it.nullable);
  const missing = [isNullable && "null", list && list === fields[0] && "empty"].filter(Boolean).join(" or ");
  const hints = [
    missing && !nulls && `This order leaves out the rows whose ${fields[0]} is ${missing}.`,
    list && `A row appears once, at its smallest item. The filter ${list} = ITEM finds the rows with an item.`,
  ];
  return hints.map((it) => it && h("span", "hint", ` ${it}`));
}

/** @param {Table} table */
export const rowBrowser = (table) =>
  view("stack", (signal) => {
    const [chips, rows, side, order] = [h("div", "chips"), h("div"), h("div"), orderChoice(table)];
    const both = h("div", "rows", rows, side);
    /** @type {Map<string, string>} */
    const earlier = new Map();
    /** @param {string[]} conditions */
    const filter = (conditions) =>
      go("machines", place(table, { where: [...new Set(conditions)].join("\n"), after: "" }));
    /** @param {string} row */
    const open = (row) => signal.aborted || go("machines", place(table, { row }));

    follow(signal, ["where", "index"], () => {
      const { where, index } = selected();
      earlier.clear();
      order.value = index;
      fill(chips, filterChips(where, filter), orderHints(table, index));
    });
    follow(signal, ["where", "index", "after"], () => fill(rows, page(table, earlier, counter(table))));
    let last = "";
    follow(signal, ["row"], () => {
      const [key, hadFocus] = [parameter("row"), side.contains(document.activeElement)];
      const panel = key && rowPanel(table, key, () => open(""));
      both.classList.toggle("chosen", Boolean(key));
      fill(side, panel);
      if (panel) panel.focus({ preventScroll: true });
      else if (hadFocus) [...rows.querySelectorAll("a")].find((it) => it.ariaLabel?.endsWith(last))?.focus();
      last = key;
    });
    return [
      h(
        "div",
        "bar spread toolbar",
        table.columns.length > 0 && filterForm(table, (condition) => filter([...selected().where, condition])),
        h(
          "div",
          "bar",
          order,
          button("Export", () => exportRows(table, selected())),
          button("Add a row", () => editRow(table, null, open), { kind: "primary" }),
        ),
      ),
      chips,
      both,
    ];
  });
