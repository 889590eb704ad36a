// Roles and what they may do.

import { send } from "../../lib/api.js";
import { fromText, prefixEnd, shownName, toArray } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { h } from "../../lib/dom.js";
import { parseKeys, parseName, parsePrefix } from "../../lib/exact.js";
import { wordsOf } from "../../lib/formats.js";
import { asCommand, button, chip, commands, empty, table } from "../../ui/parts.js";
import { askVersioned, followingVersioned } from "../../ui/versioned.js";

/** @typedef {import("../../ui/versioned.js").Versioned<Role[]>} Seen */

/** @type {[string, string][]} */
export const ACCESS = [
  ["read", "Read"],
  ["readwrite", "Read and write"],
  ["write", "Write"],
];

/** @type {[string, string][]} */
const RIGHTS = [
  ["call", "call: send commands and queries to a state machine"],
  ["outbox", "outbox: read, deliver and discard the messages of a service"],
  ["act", "act: call a service on behalf of its end users"],
  ["rules", "rules: add rules, which can read keys and refuse any write"],
  ["members", "members: add and remove nodes, which is as much as root"],
  ["modules", "modules: replace modules, for all state machines as much as root"],
];

/** @param {Role[]} roles @param {string} name */
export const roleNamed = (roles, name) => roles.find((role) => role.name === name);

/**
 * A key, or a prefix with `*` after it. Null for another range, which only etcd's API can name.
 * @param {Role["keys"][0]} range
 */
function keysOf({ key, range_end: end }) {
  if (key.includes("\ufffd")) return null;
  if (key === "\0" && end === "\0") return "*";
  // The node sends the end as text, with U+FFFD for bytes that are no UTF-8.
  if (end) return end === new TextDecoder().decode(toArray(prefixEnd(fromText(key)))) ? `${key}*` : null;
  return key.endsWith("*") ? null : key;
}

/** @param {Seen} seen */
const add = (seen) =>
  askVersioned(seen, {
    title: "Add a role",
    fields: () => [{ name: "name", label: "Name", required: true }],
    basis: (roles, { name }) => roleNamed(roles, name),
    calls: ({ name }) => [calls.addRole(parseName(name))],
    submit: "Add role",
    done: (_, { name }) => `The role ${name} is added.`,
  });

/** @param {Seen} seen @param {string} role */
const grantKeys = (seen, role) =>
  askVersioned(seen, {
    title: `Let ${shownName(role)} use keys`,
    fields: () => [
      {
        name: "keys",
        label: "Keys",
        required: true,
        hint: "One key, or a prefix with * after it, such as shop/*. A * alone is all keys.",
      },
      { name: "access", label: "Access", options: ACCESS, hint: "It adds to the access that the role has." },
    ],
    basis: (roles) => roleNamed(roles, role),
    calls({ keys, access }, roles) {
      // The node replaces the access to a range.
      const had = roleNamed(roles, role)?.keys.find((range) => keysOf(range) === keys)?.access;
      if (had?.includes(access))
        throw new Error(`The role has ${had} ${keys} already. To give it less, revoke that first.`);
      return [calls.setKeys(true, role, had ? "readwrite" : access, parseKeys(keys))];
    },
    submit: "Grant",
    done: () => "The keys are granted.",
  });

/** @param {string} role @param {Values} values */
function granting(role, { right, machine, only, prefix }) {
  const isForMachine = ["call", "outbox", "act"].includes(right);
  const hasMachine = Boolean(parseName(machine, "The state machine"));
  if (right !== "modules" && isForMachine !== hasMachine)
    throw new Error(`The right ${right} ${isForMachine ? "needs a" : "is not for one"} state machine.`);
  if (only && (right !== "call" || machine === "*"))
    throw new Error("Only the right call for one state machine can name commands and queries.");
  if (only && !wordsOf(only).length) throw new Error("Name a command or query, or leave that field empty.");
  if (right === "rules") return calls.setRulesRight(true, role, parsePrefix(prefix));
  if (prefix && right !== "act") throw new Error("Only the rights rules and act have a prefix.");
  if (right === "act") return calls.setActing(true, role, machine, parseName(prefix, "The prefix"));
  return calls.setRight(true, role, right, machine === "*" ? "" : machine, wordsOf(only).join(","));
}

/** @param {Seen} seen @param {string} role */
const grantRight = (seen, role) =>
  askVersioned(seen, {
    title: `Give ${shownName(role)} a right`,
    fields: () => [
      { name: "right", label: "Right", options: RIGHTS },
      {
        name: "machine",
        label: "State machine",
        hint: "For call, outbox, act and modules. Except with act, * is all of them, also future ones. So is an empty field with modules.",
      },
      { name: "only", label: "Only these commands and queries", hint: "For call, separated by commas." },
      {
        name: "prefix",
        label: "Prefix",
        hint: "For rules, that of the keys, such as shop/, or empty for all keys. For act, that of the end users, or empty for user.",
      },
    ],
    basis: (roles) => roleNamed(roles, role),
    calls: (values) => [granting(role, values)],
    submit: "Grant",
    done: () => "The right is granted.",
  });

/** @param {Seen} seen @param {string} role */
const remove = (seen, role) =>
  askVersioned(seen, {
    title: `Delete the role ${shownName(role)}`,
    content: h("p", "", "All users that have it lose its rights."),
    basis: (roles) => roleNamed(roles, role),
    calls: () => [calls.removeRole(role)],
    submit: "Delete role",
    isDangerous: true,
    done: () => `The role ${role} is deleted.`,
  });

/** @param {Seen} seen @param {Role} role */
function rightsOf(seen, role) {
  const { name, keys, rights, machines, outboxes = [], commands: single = [], acts = {} } = role;
  const { deploys = [], rule_prefixes: prefixes = [] } = role;
  /** @param {string} text @param {Call} revocation */
  const granted = (text, revocation) => {
    const title = `Take ${text} from ${shownName(name)}`;
    return chip(text, title, () =>
      askVersioned(seen, {
        title,
        basis: (roles) => roleNamed(roles, name),
        calls: () => [revocation],
        submit: "Revoke",
        isDangerous: true,
        done: () => "It is revoked.",
      }),
    );
  };
  /** @param {Role["keys"][0]} range */
  const ofRange = (range) => {
    const [{ access, key, range_end: end }, text] = [range, keysOf(range)];
    if (text !== null) return granted(`${access} ${shownName(text)}`, calls.setKeys(false, name, access, text));
    return h("span", { class: "chip", title: "etcdctl can revoke this range" }, `${access} ${key} .. ${end}`);
  };
  return [
    ...keys.map(ofRange),
    ...rights.map((right) => granted(right, calls.setRight(false, name, right))),
    ...machines.map((machine) => granted(`call ${machine}`, calls.setRight(false, name, "call", machine))),
    ...single.map((path) => granted(`call ${path}`, calls.setRight(false, name, "call", ...path.split("/")))),
    ...outboxes.map((machine) => granted(`outbox ${machine}`, calls.setRight(false, name, "outbox", machine))),
    ...deploys.map((machine) => granted(`modules ${machine}`, calls.setRight(false, name, "modules", machine))),
    ...prefixes.map((prefix) => granted(`rules ${shownName(prefix)}`, calls.setRulesRight(false, name, prefix))),
    ...Object.entries(acts).map(([machine, prefix]) =>
      granted(`act ${machine} as ${prefix}`, calls.setActing(false, name, machine)),
    ),
  ];
}

/** @param {Seen} seen */
function draw(seen) {
  const rows = seen.data.map((role) => {
    const [name, rights, kind] = [shownName(role.name), rightsOf(seen, role), "quiet"];
    return [
      h("strong", "", name),
      role.name === "root" ? "everything" : rights.length ? rights : h("span", "hint", "nothing"),
      [
        button("Grant keys", () => grantKeys(seen, role.name), { kind, name: `Grant keys: ${name}` }),
        button("Grant right", () => grantRight(seen, role.name), { kind, name: `Grant right: ${name}` }),
        button("Delete", () => remove(seen, role.name), { kind: "quiet destructive", name: `Delete ${name}` }),
      ],
    ];
  });
  return [
    h(
      "div",
      "bar spread",
      h("p", "hint", "The role root always exists, and may do everything."),
      button("Add a role", () => add(seen)),
    ),
    rows.length
      ? [table("Roles", ["Role", "May", ""], rows), asCommand(calls.roles())]
      : empty("No roles yet", commands([calls.addRole("shop"), calls.setKeys(true, "shop", "readwrite", "shop/*")])),
  ];
}

export const rolesTab = () => followingVersioned((signal) => send(calls.roles(), { signal }), draw);
