// What is around every screen: the sidebar, the top bar and the keys that work everywhere.

import { BASE } from "../lib/api.js";
import { shownName } from "../lib/bytes.js";
import { fill, h, patch, svg, view } from "../lib/dom.js";
import { keepFocus } from "../lib/focus.js";
import { verdict } from "../lib/health.js";
import { monitor, onLook, watchCluster } from "../lib/monitor.js";
import { rangeText } from "../lib/rights.js";
import { go, link, route } from "../lib/route.js";
import { refresh, session, signOut } from "../lib/session.js";
import { every } from "../lib/time.js";
import { discardWork, unfinished } from "../lib/work.js";
import { closeIdleDialogs, confirmLoss, tell } from "../ui/dialog.js";
import { badge, button, empty, facts, notice } from "../ui/parts.js";
import { accessScreen } from "./access/screen.js";
import { backupScreen } from "./backup.js";
import { clusterScreen } from "./cluster.js";
import { jump } from "./jump.js";
import { keysScreen } from "./keys/screen.js";
import { leasesScreen } from "./leases.js";
import { machinesScreen } from "./machines/screen.js";
import { rulesScreen } from "./rules/screen.js";

/** @type {[id: string, title: string, build: () => HTMLElement][]} */
const SCREENS = [
  ["cluster", "Cluster", clusterScreen],
  ["keys", "Keys", keysScreen],
  ["leases", "Leases", leasesScreen],
  ["rules", "Rules", rulesScreen],
  ["machines", "State machines", machinesScreen],
  ["access", "Access", accessScreen],
  ["backup", "Backup", backupScreen],
];

/**
 * The outline of each screen's icon, on a grid of 16 by 16.
 * @type {Record<string, string>}
 */
const ICONS = {
  cluster: "M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.5 4.75h1M4.5 11.25h1",
  keys: "M7.5 10.5a3 3 0 1 1-6 0a3 3 0 1 1 6 0M6.7 8.3L13 2M11.5 3.5l2 2M9.5 5.5L11 7",
  leases: "M14 8A6 6 0 1 1 2 8a6 6 0 1 1 12 0M8 4.5V8l2.5 1.5",
  rules: "M8 1.5l5.5 2v4c0 3.5-2.5 5.8-5.5 7c-3-1.2-5.5-3.5-5.5-7v-4zM5.5 8l2 2l3-3.5",
  machines: "M8 1.5l6 3v7l-6 3l-6-3v-7zM2 4.5l6 3l6-3M8 7.5v7",
  access: "M10.5 5a2.5 2.5 0 1 1-5 0a2.5 2.5 0 1 1 5 0M2.5 14c0-5.3 11-5.3 11 0",
  backup: "M8 2v8M5 7l3 3l3-3M2.5 10.5v3h11v-3",
};

/** @param {string} screen */
const icon = (screen) => svg("svg", { viewBox: "0 0 16 16", "aria-hidden": true }, svg("path", { d: ICONS[screen] }));

const RIGHTS_MS = 5000;

/** @param {Me} me */
function showRights(me) {
  const keys = me.keys.map((it) => h("div", "", `${it.access} `, h("code", "", rangeText(it))));
  const others = [...me.rights, ...[...me.machines, ...(me.commands ?? [])].map((name) => `call ${name}`)];
  for (const machine of me.outboxes ?? []) others.push(`outbox ${machine}`);
  for (const machine of me.deploys ?? []) others.push(`modules ${machine}`);
  for (const prefix of me.rule_prefixes ?? []) others.push(`rules ${shownName(prefix)}`);
  for (const [machine, prefix] of Object.entries(me.acts ?? {})) others.push(`act ${machine} as ${prefix}`);
  tell(
    `Signed in as ${me.user}`,
    facts([
      ["By", session.by],
      ["Roles", me.roles.join(", ") || "none"],
      ["Keys", me.root ? "all" : keys.length ? keys : "none"],
      ["Other rights", me.root ? "all" : others.join(", ") || "none"],
    ]),
  );
}

const leave = () =>
  confirmLoss(unfinished(), "Discard and sign out", () => {
    discardWork();
    return signOut();
  });

/** @param {Me} me */
function userPart(me) {
  if (!me.user) return h("a", { href: link("access"), class: "hint" }, "Authentication is off");
  const name = button(me.user, () => showRights(me), { kind: "quiet user", name: `${me.user}: show rights` });
  return [name, session.by !== "certificate" && button("Sign out", leave)];
}

function search() {
  const box = document.querySelector("input[type=search]");
  if (box instanceof HTMLElement) box.focus();
  else go("keys", { search: "" });
}

/** @param {Member} member */
function consoleOf({ id, http_addr: address }) {
  const own = session.isPermanent || (BASE.pathname === "/" && BASE.protocol === "https:") ? "https://" : "http://";
  const href = `${/^https?:\/\//.test(address) ? "" : own}${address}/console/${location.hash}`;
  // In a new tab, so that this one keeps what the user has typed.
  return h("a", { href, target: "_blank", rel: "noreferrer" }, `Open node ${id}`);
}

/** Says that no screen can be trusted, and where to go instead. */
function lostTouch() {
  if (!monitor.time || !(monitor.error || monitor.outage)) return null;
  const cause = monitor.error ? "tells no status" : "reaches no majority";
  const others = monitor.members.filter(({ id }) => id !== monitor.own);
  const text = h("p", "", `Node ${monitor.own} ${cause}, so this page may be out of date.`);
  return notice("warn", h("div", "bar", text, others.map(consoleOf)));
}

/** @param {AbortSignal} signal */
function clusterParts(signal) {
  const [status, banner] = [h("div", "bar"), h("div", { class: "banner", role: "status" })];
  const draw = () => {
    const { tone, word } = verdict();
    patch(
      status,
      monitor.own !== null && h("span", "node", `Node ${monitor.own}`),
      h("a", { href: link("cluster"), class: "plain" }, badge(tone, word)),
    );
    patch(banner, lostTouch());
  };
  onLook(signal, draw);
  addEventListener("hashchange", draw, { signal });
  return [status, banner];
}

/** @param {Me} me */
export const frame = (me) =>
  view("frame", (signal) => {
    const links = h(
      "div",
      "links",
      SCREENS.map(([id, title]) => h("a", { href: link(id) }, icon(id), title)),
    );
    const [[status, banner], main] = [clusterParts(signal), h("main")];
    const jumpAnywhere = () => jump(SCREENS.map(([id, title]) => [title, link(id)]));
    let shown = "";
    const show = () => {
      const id = route().screen || "cluster";
      if (id === shown) return;
      // A new frame after a change of rights keeps all dialogs.
      if (shown) closeIdleDialogs();
      shown = id;
      const [, title, build] = SCREENS.find(([known]) => known === id) ?? [
        id,
        "Not found",
        () => empty("There is no such page"),
      ];
      document.title = `${title} · rkv`;
      for (const it of links.querySelectorAll("a")) it.ariaCurrent = it.hash === link(id) ? "page" : null;
      fill(main, h("h1", "hidden", title), build());
    };
    /** @param {KeyboardEvent} event */
    const press = (event) => {
      if (document.querySelector("dialog")) return;
      const isTyping = event.target instanceof Element && event.target.matches("input, textarea, select");
      if (event.key === "k" && (event.ctrlKey || event.metaKey)) jumpAnywhere();
      else if (event.key === "/" && !isTyping) search();
      else return;
      event.preventDefault();
    };
    addEventListener("hashchange", show, { signal });
    addEventListener("keydown", press, { signal });
    watchCluster(signal);
    every(signal, RIGHTS_MS, refresh);
    keepFocus(main, signal);
    // Below a path, the commands that a screen shows need the address of the node.
    if (BASE.pathname === "/" || monitor.time) show();
    else monitor.addEventListener("change", show, { signal, once: true });
    return [
      h(
        "nav",
        { class: "sidebar", "aria-label": "Screens" },
        h("p", "brand", h("img", { src: "icon.svg", alt: "", width: 24, height: 24 }), "rkv"),
        links,
      ),
      h(
        "header",
        "top",
        status,
        h(
          "div",
          "bar",
          h("button", { type: "button", class: "jump", click: jumpAnywhere }, "Go to… ", h("kbd", "", "Ctrl K")),
          userPart(me),
        ),
      ),
      banner,
      main,
    ];
  });
