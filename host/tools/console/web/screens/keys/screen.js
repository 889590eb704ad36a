// Keys: a folder or the results of a search on the left, one key on the right.

import { fromText, shown, toText } from "../../lib/bytes.js";
import { fill, h, view } from "../../lib/dom.js";
import { forAnyWrite, forPrefix } from "../../lib/rights.js";
import { follow, go, link, route } from "../../lib/route.js";
import { button, empty, notice } from "../../ui/parts.js";
import { keyDetail } from "./detail.js";
import { createKey } from "./edit.js";
import { folderList } from "./folder.js";
import { copyKeys, deleteKeys, exportKeys, importKeys } from "./prefix.js";
import { searchList } from "./search.js";
import { changes, here } from "./state.js";

/** @param {Bytes} prefix */
function breadcrumbs(prefix) {
  const parts = prefix.match(/[^/]*\/|[^/]+$/g) ?? [];
  const links = ["", ...parts].map((part, at) => {
    const href = link("keys", { prefix: parts.slice(0, at).join("") || undefined, stale: route().query.stale });
    return h(
      "a",
      { href, class: at ? "data" : null, "aria-current": at === parts.length && "location" },
      at ? shown(part) : "All keys",
    );
  });
  return h("nav", { class: "crumbs", "aria-label": "Folders" }, links);
}

/** @param {Bytes} prefix */
function actions(prefix) {
  const kind = "quiet";
  return [
    button("Export", () => exportKeys(prefix), { kind, lacks: forPrefix(prefix, "read") }),
    button("Import", importKeys, { kind, lacks: forAnyWrite() }),
    prefix &&
      button("Copy folder", () => copyKeys(prefix), {
        kind,
        lacks: forPrefix(prefix, "read") ?? forAnyWrite(),
      }),
    prefix &&
      button("Delete folder", () => deleteKeys(prefix), {
        kind: "quiet destructive",
        lacks: forPrefix(prefix, "read", "write"),
      }),
    button("New key", () => createKey(prefix), { kind: "primary", lacks: forAnyWrite() }),
  ];
}

/** @param {AbortSignal} signal @param {() => void} searchAgain */
function searchForm(signal, searchAgain) {
  const box = h("input", { type: "search", "aria-label": "Search", spellcheck: "false", autocomplete: "off" });
  const places = Object.entries({ keys: "Names", values: "Values", both: "Both" }).map(([value, text]) =>
    h("option", { value }, text),
  );
  /** @param {Event} event */
  const submit = (event) => {
    event.preventDefault();
    const search = fromText(box.value) || undefined;
    const { query } = route();
    if (search && search === query.search && within.value === (query.in ?? "keys")) searchAgain();
    else go("keys", here({ search, in: search && within.value, key: undefined, tab: undefined }));
  };
  const within = h("select", { "aria-label": "Search in", change: (event) => box.value && submit(event) }, places);
  box.addEventListener("input", (event) => box.value === "" && route().query.search && submit(event));
  follow(signal, ["prefix", "search", "in"], (query) => {
    box.value = toText(query.search ?? "") ?? "";
    box.placeholder = query.prefix ? "Search in this folder" : "Search all keys";
    within.value = query.in ?? within.value;
    if (query.search === "") setTimeout(() => box.focus());
  });
  return h("form", { class: "search", role: "search", submit }, box, within, h("button", { type: "submit" }, "Search"));
}

export const keysScreen = () =>
  view("keys-screen", (signal) => {
    const [head, stale, rows, right] = [h("div", "bar spread head"), h("div"), h("div", "grow"), h("div", "detail")];
    const showRows = () => {
      const { prefix = "", search, in: within = "keys" } = route().query;
      const hadFocus = document.activeElement?.localName === "rkv-rows";
      fill(rows, search ? searchList(prefix, search, within) : folderList(prefix, hadFocus));
    };
    const split = h("div", "split", h("div", "list", searchForm(signal, showRows), rows), right);
    follow(signal, ["prefix", "search", "in", "stale"], ({ prefix = "", stale: isStale }) => {
      const back = button("Read current data", () => go("keys", here({ stale: undefined })));
      fill(head, breadcrumbs(prefix), h("div", "bar", actions(prefix)));
      fill(
        stale,
        isStale &&
          notice(
            "warn",
            h(
              "div",
              "bar spread",
              h(
                "p",
                "",
                h("strong", "", "Stale reads. "),
                "This is the state of one node, which may miss the latest writes.",
              ),
              back,
            ),
          ),
      );
      showRows();
    });
    follow(signal, ["key", "stale"], ({ key }) => {
      split.classList.toggle("chosen", Boolean(key));
      const keys = h(
        "p",
        "",
        h("kbd", "", "/"),
        " searches, ",
        h("kbd", "", "↑"),
        h("kbd", "", "↓"),
        " and ",
        h("kbd", "", "Enter"),
        " move in the list.",
      );
      fill(right, key ? keyDetail(key) : empty("Choose a key", keys));
      changes.dispatchEvent(new Event("choice"));
    });
    return [head, stale, split];
  });
