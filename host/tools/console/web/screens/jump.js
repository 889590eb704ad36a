// Ctrl-K: goes to a screen, a state machine, a folder or a key.

import { send } from "../lib/api.js";
import { folderOf, fromText, keyOf, shown } from "../lib/bytes.js";
import * as calls from "../lib/calls.js";
import { fill, h } from "../lib/dom.js";
import { focusPlace } from "../lib/focus.js";
import { machines } from "../lib/monitor.js";
import { link } from "../lib/route.js";
import { open } from "../ui/dialog.js";
import { distinct } from "../ui/parts.js";

/** @typedef {[text: string, href: string, kind: string]} Place */

/**
 * The folders and keys that begin with a text.
 * @param {Bytes} prefix @param {AbortSignal} signal @returns {Promise<Place[]>}
 */
async function completions(prefix, signal) {
  /** @type {Page | null} */
  const page = await send(calls.folder(prefix, { limit: 8 }, true), { signal, retries: 0 }).catch(() => null);
  /** @param {Bytes} name @returns {Place} */
  const folder = (name) => [shown(name), link("keys", { prefix: name }), "folder"];
  /** @param {Bytes} key @returns {Place} */
  const key = (key) => [shown(key), link("keys", { prefix: folderOf(key), key }), "key"];
  return [...(page?.folders ?? []).map(keyOf).map(folder), ...(page?.items ?? []).map(keyOf).map(key)];
}

/** @param {import("../lib/dom.js").Attributes} listeners */
function combobox(listeners) {
  const label = "A screen, a state machine or a key";
  const roles = { role: "combobox", "aria-expanded": true, "aria-controls": "places", "aria-label": label };
  return h("input", { ...roles, placeholder: label, autocomplete: "off", spellcheck: "false", ...listeners });
}

/** @param {[title: string, href: string][]} screens */
export function jump(screens) {
  /** @type {Place[]} */
  const fixed = [];
  for (const [title, href] of screens) fixed.push([title, href, "screen"]);
  for (const [name] of machines()) fixed.push([name, link("machines", { name }), "state machine"]);

  /** @param {() => void} close @param {AbortSignal} signal */
  const build = (close, signal) => {
    const list = h("div", { role: "listbox", id: "places", "aria-label": "Places" });
    let [places, active, found] = [fixed, 0, Promise.resolve()];
    /** @param {number} at */
    const choose = (at) => {
      location.hash = places[at][1];
      close();
      const main = document.querySelector("main");
      if (main) focusPlace(main);
    };
    const draw = () => {
      const state = (/** @type {number} */ at) => ({
        role: "option",
        id: `place-${at}`,
        "aria-selected": String(at === active),
        click: () => choose(at),
      });
      fill(
        list,
        places.map(([text, , kind], at) =>
          h(
            "div",
            state(at),
            distinct(text, [places[at - 1]?.[0], places[at + 1]?.[0]], "name"),
            h("span", "hint", kind),
          ),
        ),
      );
      box.setAttribute("aria-activedescendant", `place-${active}`);
    };
    const find = async () => {
      const text = box.value;
      const keys = text ? await completions(fromText(text), signal) : [];
      if (text !== box.value) return;
      places = [...fixed.filter(([title]) => title.toLowerCase().includes(text.toLowerCase())), ...keys];
      if (text) places.push([text, link("keys", { search: fromText(text) }), "search all keys"]);
      active = 0;
      draw();
    };
    /** @param {KeyboardEvent} event */
    const keydown = (event) => {
      const step = { ArrowDown: 1, ArrowUp: -1, Enter: 0 }[event.key];
      if (step === undefined) return;
      event.preventDefault();
      active = (active + step + places.length) % places.length;
      if (step === 0) found.then(() => choose(active));
      draw();
    };
    const input = () => {
      found = find();
    };
    const box = combobox({ input, keydown });
    draw();
    return [box, list];
  };
  open("Go to", build, { kind: "palette" });
}
