// State machines: the list on the left, one of them on the right.

import { send } from "../../lib/api.js";
import { toText } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { chooseFile, fill, h, patch, view } from "../../lib/dom.js";
import { size } from "../../lib/formats.js";
import { look, machines, monitor, onLook } from "../../lib/monitor.js";
import { forCalls, forFunction, forRight, forRoot } from "../../lib/rights.js";
import { follow, go, link } from "../../lib/route.js";
import { hasTables } from "../../lib/schema.js";
import { ask } from "../../ui/ask.js";
import { controlIn } from "../../ui/form.js";
import { following } from "../../ui/live.js";
import { badge, button, empty, loading, notice, tabs } from "../../ui/parts.js";
import { callTab } from "./call.js";
import { failuresTab } from "./failures.js";
import { collectEvents, eventsTab, forgetEvents, logTab } from "./feeds.js";
import { keptView } from "./kept.js";
import { originsTab } from "./origins.js";
import { ACCEPT } from "./plan.js";
import { shipTab } from "./ship.js";
import { stateTab } from "./state.js";
import { isRule, isStore, moduleName, whereKept } from "./switch.js";
import { isTrouble, tablesTab } from "./tables.js";
import { versionsTab } from "./versions.js";

/** @type {[id: string, title: string, build: (machine: string, kind: Kind) => Child][]} */
const TABS = [
  ["tables", "Tables", tablesTab],
  ["call", "Commands and queries", callTab],
  ["versions", "Versions", versionsTab],
  ["ship", "Ship", shipTab],
  ["state", "State", stateTab],
  ["events", "Events", eventsTab],
  ["log", "Log", logTab],
  ["failures", "Failures", failuresTab],
  ["origins", "Origins", originsTab],
];

/** @param {Fsm[]} nodes */
function stateOf(nodes) {
  if (nodes.some((it) => it.quarantine)) return badge("bad", "Quarantined");
  if (nodes.some((it) => it.loading)) return badge("warn", "Loading");
  return nodes.some((it) => it.warnings.length) ? badge("warn", "Warning") : badge("good", "Running");
}

/** @param {Fsm[]} nodes */
const moduleOf = ([{ name, version }]) => (name ? `${name} ${version}` : "no module");

/** @param {Module} module @returns {[string, string]} */
const optionOf = (module) => [module.module, `${moduleName(module)} (${module.module.slice(0, 12)})`];

async function add() {
  /** @type {Module[]} */
  const modules = await send(calls.modules()).catch(() => []);
  /** @param {Module} uploaded */
  const choose = (uploaded) => {
    const [choice, [value, text]] = [controlIn(form, "module"), optionOf(uploaded)];
    if (!(choice instanceof HTMLSelectElement)) return;
    if (![...choice.options].some((option) => option.value === value)) choice.append(h("option", { value }, text));
    choice.value = value;
    form.dispatchEvent(new Event("input"));
  };
  /** @param {File} file */
  const upload = (file) =>
    ask({ title: `Upload ${file.name}`, calls: () => [calls.upload(file)], submit: "Upload", done: choose });
  const form = ask({
    title: "Add a state machine",
    content: h(
      "div",
      "bar spread",
      h("p", "", "The leader checks the module. It then starts with an empty state, beside the keys."),
      button("Upload a module", () => chooseFile(upload)),
    ),
    fields: [
      { name: "name", label: "Name", required: true, hint: "Letters, digits, and - _ ." },
      {
        name: "module",
        label: "Module",
        required: true,
        options: [["", "Choose one"], ...modules.filter((module) => !isRule(module)).map(optionOf)],
      },
      {
        name: "memory",
        label: "Memory limit in MiB",
        hint: "Leave it empty for an eighth of what the smallest node can give.",
      },
      ACCEPT,
    ],
    calls: (values) => [calls.addMachine(values)],
    submit: "Add state machine",
    async done(answer, { name }) {
      await look();
      go("machines", { name });
      return [`${name} is running.`, ...(answer.warnings ?? [])].join(" ");
    },
  });
}

/** @param {string} name */
function remove(name) {
  ask({
    title: `Remove ${name}`,
    content: h(
      "p",
      "",
      "It stops on every node. Its state stays under Kept states for a week, where you can restore or delete it. Its module stays.",
    ),
    calls: () => [calls.removeMachine(name)],
    submit: "Remove state machine",
    isDangerous: true,
    typed: name,
    async done(answer) {
      forgetEvents(name);
      await look();
      go("machines", { kept: "all" });
      return `${name} is removed.${whereKept(answer?.kept)}`;
    },
  });
}

const gone = () =>
  empty(
    "There is no such state machine",
    h(
      "p",
      "",
      "If it was removed, ",
      h("a", { href: link("machines", { kept: "all" }) }, "restore its kept state"),
      ".",
    ),
  );

/** @param {string} name @param {Kind} kind @param {(tab: string) => void} onTab */
const views = (name, kind, onTab) =>
  view("stack", (signal) => {
    const [nav, content] = [h("div"), h("div")];
    const first = kind.hasTables && !forFunction(name) ? "tables" : "versions";
    /** @type {Record<string, boolean>} */
    const isOffered = { tables: !kind.isStore, failures: !forRoot(), origins: kind.hasTables };
    const offered = TABS.filter(([id]) => isOffered[id] ?? true);
    let shown = "";
    follow(signal, ["tab"], ({ tab }) => {
      const [chosen, , build] = TABS.find(([id]) => id === tab) ?? TABS.find(([id]) => id === first) ?? TABS[0];
      if (chosen === shown) return;
      shown = chosen;
      onTab(chosen);
      fill(
        nav,
        tabs(
          "Views of the state machine",
          offered.map(([id, title]) => [title, link("machines", { name, tab: id }), id === chosen]),
        ),
      );
      fill(content, build(name, kind));
    });
    // A command that is sent from one tab emits events for another. The store has one for every write, which are too many.
    if (!kind.isStore && !forCalls(name, false)) collectEvents(name, signal);
    return [nav, content];
  });

/** @param {string} name @param {(tab: string) => void} onTab */
function currentViews(name, onTab) {
  /** @type {Activation | null} */
  let active = null;
  /** @param {AbortSignal} signal @returns {Promise<Kind>} */
  const read = async (signal) => {
    // The log can tell why the overview fails, so the tabs are there without it.
    ({ active } = await send(calls.overview(name), { signal }).catch(() => ({ active })));
    return { isStore: isStore(active), hasTables: hasTables(active), isStored: Boolean(active?.stored) };
  };
  return following(read, (kind) => views(name, kind, onTab));
}

/** @param {string} name */
const detail = (name) =>
  view("stack", (signal) => {
    const [status, summary, content] = [h("div", "bar status"), h("div", "stack"), h("div")];
    const removal = h(
      "div",
      "",
      name !== "main" &&
        button("Remove", () => remove(name), {
          kind: "destructive",
          lacks: forRight("modules"),
          name: `Remove ${name}`,
        }),
    );
    let shown = "";
    const draw = () => {
      const nodes = machines().find(([known]) => known === name)?.[1];
      for (const part of [status, content, removal]) part.hidden = !nodes && monitor.time > 0;
      if (!nodes) return patch(summary, monitor.time ? gone() : loading());
      const memory = `${size(Math.max(...nodes.map((it) => it.memory_bytes)))} of ${size(nodes[0].memory_limit_bytes)}`;
      const { map } = nodes[0];
      const warnings = new Set(nodes.flatMap((it) => [...it.warnings, it.quarantine ?? []].flat()));
      const room = map ? `${size(map.used_bytes)} of ${size(map.quota_bytes)} on disk` : `${memory} in memory`;
      const showsTroubles = shown === "tables" && !forFunction(name);
      patch(status, stateOf(nodes), h("span", "hint", `${moduleOf(nodes)} · ${room}`));
      patch(
        summary,
        [...warnings].filter((it) => !(showsTroubles && isTrouble(it))).map((it) => notice("warn", it)),
      );
    };
    onLook(signal, draw);
    /** @param {string} tab */
    const onTab = (tab) => {
      shown = tab;
      draw();
    };
    fill(content, currentViews(name, onTab));
    return [
      h("a", { class: "back", href: link("machines") }, "‹ All state machines"),
      h("div", "machine-title", h("h2", "data", name), status, removal),
      summary,
      content,
    ];
  });

export const machinesScreen = () =>
  view("split slim", (signal, element) => {
    const [cards, right] = [h("nav", { class: "cards", "aria-label": "State machines" }), h("div", "detail")];
    /** The name of a machine, or null for the kept states. @type {string | null} */
    let chosen = "";
    /** @param {[string, Fsm[]]} machine */
    const card = ([name, nodes]) =>
      h(
        "a",
        { href: link("machines", { name }), "aria-current": name === chosen },
        h("span", "bar spread", h("strong", "data", name), stateOf(nodes)),
        h("span", "hint", moduleOf(nodes)),
      );
    const keptCard = () =>
      h(
        "a",
        { href: link("machines", { kept: "all" }), "aria-current": chosen === null },
        h("strong", "", "Kept states"),
        h("span", "hint", "Of resets, rollbacks and removals"),
      );
    const list = () => patch(cards, machines().map(card), keptCard());
    follow(signal, ["name", "kept"], ({ name, kept }) => {
      element.classList.toggle("chosen", Boolean(name || kept));
      const wanted = kept ? null : (toText(name || "main") ?? "");
      if (wanted !== chosen) fill(right, wanted === null ? keptView() : detail(wanted));
      chosen = wanted;
      list();
    });
    onLook(signal, list);
    return [
      h(
        "div",
        "list",
        cards,
        h(
          "div",
          "padded",
          button("Add a state machine", () => add(), { lacks: forRight("modules") }),
        ),
      ),
      right,
    ];
  });
