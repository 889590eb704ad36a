// Whether requests need a user, and the tabs for users, roles, tokens and issuers.

import { send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { fill, h, view } from "../../lib/dom.js";
import { forRoot } from "../../lib/rights.js";
import { follow, link } from "../../lib/route.js";
import { refresh, session } from "../../lib/session.js";
import { ask, tell } from "../../ui/dialog.js";
import { badge, button, forbidden, loadInto, problem, tabs } from "../../ui/parts.js";
import { issuersTab } from "./issuers.js";
import { rolesTab } from "./roles.js";
import { tokensTab } from "./tokens.js";
import { usersTab } from "./users.js";

/**
 * `done` loads the tab again, and returns its text.
 * @typedef {(done: (text: string) => Promise<string>) => Promise<Child>} Tab
 */

/** @type {[id: string, title: string, build: Tab][]} */
const TABS = [
  ["users", "Users", usersTab],
  ["roles", "Roles", rolesTab],
  ["tokens", "Tokens", tokensTab],
  ["issuers", "Issuers", issuersTab],
];

/** It needs the user root with the role root, so this makes what is missing of that. */
async function turnOn() {
  /** @type {User[]} */
  const users = await send(calls.users());
  const root = users.find((it) => it.name === "root");
  ask({
    title: "Turn authentication on",
    content: h(
      "p",
      "",
      "From then on every request needs a user: programs without one are refused, and you sign in. ",
      !root?.has_password && "First, root needs a password.",
    ),
    fields: root?.has_password
      ? undefined
      : [{ name: "password", label: "Password of root", type: "password", required: true }],
    calls: ({ password = "" }) => [
      ...(root?.has_password ? [] : [(root ? calls.setPassword : calls.addUser)("root", password || " ")]),
      ...(root?.roles.includes("root") ? [] : [calls.setRole(true, "root", "root")]),
      calls.setAuth(true),
    ],
    submit: "Turn on",
    done: refresh,
  });
}

function turnOff() {
  ask({
    title: "Turn authentication off",
    content: h("p", "", "Anybody who reaches a node can then read and change everything. Users and roles stay."),
    calls: () => [calls.setAuth(false)],
    submit: "Turn off",
    isDangerous: true,
    done: refresh,
  });
}

function state() {
  if (!session.me?.user) {
    const act = () => turnOn().catch((error) => tell("Turn authentication on", problem(error)));
    return [
      h("p", "", badge("warn", "Authentication is off"), " Anybody who reaches a node may do everything."),
      button("Turn on", act, { kind: "primary" }),
    ];
  }
  const lacks = session.isPermanent ? "a cluster that was not founded with --secure" : forRoot();
  return [
    h("p", "", badge("good", "Authentication is on"), " Every request needs a user."),
    button("Turn off", turnOff, { kind: "destructive", lacks }),
  ];
}

export const accessScreen = () =>
  view("page", (signal) => {
    const [nav, place] = [h("div"), h("div")];
    follow(signal, ["tab"], ({ tab = forRoot() ? "tokens" : "users" }) => {
      const [chosen, , build] = TABS.find(([id]) => id === tab) ?? TABS[0];
      const [content, lacks] = [h("div", "stack"), chosen !== "tokens" && forRoot()];
      fill(
        nav,
        tabs(
          "Views of access",
          TABS.map(([id, title]) => [title, link("access", { tab: id }), id === chosen]),
        ),
      );
      fill(place, lacks ? forbidden(lacks, `see the ${chosen}`) : content);
      if (lacks) return;
      /** @type {() => Promise<void>} */
      const reload = loadInto(content, signal, () => build((text) => reload().then(() => text)));
    });
    return [h("div", "bar spread", state()), h("div", "stack", nav, place)];
  });
