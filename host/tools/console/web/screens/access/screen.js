// Whether requests need a user, and the tabs for users, roles, tokens and issuers.

import { send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { fill, h, view } from "../../lib/dom.js";
import { forRoot } from "../../lib/rights.js";
import { follow, link } from "../../lib/route.js";
import { refresh, session } from "../../lib/session.js";
import { tell } from "../../ui/dialog.js";
import { badge, button, forbidden, problem, tabs } from "../../ui/parts.js";
import { askVersioned, readVersioned } from "../../ui/versioned.js";
import { issuersTab } from "./issuers.js";
import { rolesTab } from "./roles.js";
import { tokensTab } from "./tokens.js";
import { usersTab } from "./users.js";

/** @type {[id: string, title: string, build: () => Child][]} */
const TABS = [
  ["users", "Users", usersTab],
  ["roles", "Roles", rolesTab],
  ["tokens", "Tokens", tokensTab],
  ["issuers", "Issuers", issuersTab],
];

/** @param {AbortSignal} [signal] @returns {Promise<User | undefined>} */
const readRoot = async (signal) =>
  (await send(calls.users(), { signal })).find((/** @type {User} */ user) => user.name === "root");

/** It needs the user root with the role root, so this makes what is missing of that. */
async function turnOn() {
  const seen = await readVersioned(readRoot);
  const needsPassword = !seen.data?.has_password;
  askVersioned(seen, {
    title: "Turn authentication on",
    content: h(
      "p",
      "",
      "From then on every request needs a user: programs without one are refused, and you sign in. ",
      needsPassword && "First, root needs a password.",
    ),
    fields: needsPassword
      ? () => [{ name: "password", label: "Password of root", type: "password", required: true }]
      : undefined,
    basis: (root) => root,
    calls({ password }, root) {
      if (!needsPassword && !root?.has_password)
        throw new Error("root has lost its password. Close this, and begin again.");
      return [
        ...(needsPassword ? [(root ? calls.setPassword : calls.addUser)("root", password || " ")] : []),
        ...(root?.roles.includes("root") ? [] : [calls.setRole(true, "root", "root")]),
        calls.setAuth(true),
      ];
    },
    submit: "Turn on",
    done: refresh,
  });
}

async function turnOff() {
  askVersioned(await readVersioned(readRoot), {
    title: "Turn authentication off",
    content: h(
      "p",
      "",
      "Anybody who reaches a node can then read and change everything. Users and roles stay, and all tokens end.",
    ),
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
  const act = () => turnOff().catch((error) => tell("Turn authentication off", problem(error)));
  const lacks = session.isPermanent ? "a cluster that was not founded with --secure" : forRoot();
  return [
    h("p", "", badge("good", "Authentication is on"), " Every request needs a user."),
    button("Turn off", act, { kind: "destructive", lacks }),
  ];
}

export const accessScreen = () =>
  view("page", (signal) => {
    const [nav, place] = [h("div"), h("div")];
    follow(signal, ["tab"], ({ tab = forRoot() ? "tokens" : "users" }) => {
      const [chosen, , build] = TABS.find(([id]) => id === tab) ?? TABS[0];
      const lacks = chosen !== "tokens" && forRoot();
      fill(
        nav,
        tabs(
          "Views of access",
          TABS.map(([id, title]) => [title, link("access", { tab: id }), id === chosen]),
        ),
      );
      fill(place, lacks ? forbidden(lacks, `see the ${chosen}`) : build());
    });
    return [h("div", "bar spread", state()), h("div", "stack", nav, place)];
  });
