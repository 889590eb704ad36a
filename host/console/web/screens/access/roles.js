// Roles and what they may do.

import { send } from "../../lib/api.js";
import { fromText, prefixEnd, toArray } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { h } from "../../lib/dom.js";
import { ask } from "../../ui/dialog.js";
import { asCommand, button, chip, commands, empty, table } from "../../ui/parts.js";

/** @type {[string, string][]} */
export const ACCESS = [
  ["readwrite", "Read and write"],
  ["read", "Read"],
  ["write", "Write"],
];

/** @type {[string, string][]} */
const RIGHTS = [
  ["call", "call: send commands and queries to state machines"],
  ["act", "act: call a service on behalf of its end users"],
  ["members", "members: add and remove nodes, choose the leader"],
  ["modules", "modules: replace modules, which is as much as root"],
];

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

/** @type {import("./screen.js").Tab} */
export async function rolesTab(done) {
  /** @type {Role[]} */
  const roles = await send(calls.roles());
  const add = () =>
    ask({
      title: "Add a role",
      fields: [{ name: "name", label: "Name", required: true }],
      calls: ({ name }) => [calls.addRole(name)],
      submit: "Add role",
      done: (_, { name }) => done(`The role ${name} is added.`),
    });
  /** @param {Role} role */
  const grantKeys = (role) =>
    ask({
      title: `Let ${role.name} use keys`,
      fields: [
        {
          name: "keys",
          label: "Keys",
          required: true,
          hint: "One key, or a prefix with * after it, such as shop/*. A * alone is all keys.",
        },
        { name: "access", label: "Access", options: ACCESS },
      ],
      calls({ keys, access }) {
        // As with `rkv role grant`, read and write add up.
        const had = role.keys.find((it) => keysOf(it) === keys)?.access ?? "readwrite";
        return [calls.setKeys(true, role.name, had === "readwrite" || had === access ? access : "readwrite", keys)];
      },
      submit: "Grant",
      done: () => done("The keys are granted."),
    });
  /** @param {string} role */
  const grantRight = (role) =>
    ask({
      title: `Give ${role} a right`,
      fields: [
        { name: "right", label: "Right", options: RIGHTS },
        {
          name: "machine",
          label: "Only this state machine",
          hint: "For call, leave it empty for all. The right act needs one.",
        },
        {
          name: "only",
          label: "Only these commands and queries",
          hint: "Of a service with tables, separated by commas.",
        },
        { name: "prefix", label: "Prefix of the end users", hint: "For act. Leave it empty for user." },
      ],
      calls({ right, machine, only, prefix }) {
        if (right === "act") {
          if (!machine || only) throw new Error("The right act is for one whole state machine.");
          return [calls.setActing(true, role, machine, prefix)];
        }
        if (prefix) throw new Error("Only the right act has a prefix.");
        return [calls.setRight(true, role, right, machine, only.replaceAll(" ", ""))];
      },
      submit: "Grant",
      done: () => done("The right is granted."),
    });
  /** @param {string} role @param {string} text @param {() => Call} call */
  const granted = (role, text, call) => {
    const title = `Take ${text} from ${role}`;
    return chip(text, title, () =>
      ask({ title, calls: () => [call()], submit: "Revoke", isDangerous: true, done: () => done("It is revoked.") }),
    );
  };
  /** @param {string} name */
  const remove = (name) =>
    ask({
      title: `Delete the role ${name}`,
      content: h("p", "", "All users that have it lose its rights."),
      calls: () => [calls.removeRole(name)],
      submit: "Delete role",
      isDangerous: true,
      done: () => done(`The role ${name} is deleted.`),
    });

  /** @param {Role} role */
  const rightsOf = ({ name, keys, rights, machines, commands: single = [], acts = {} }) => [
    ...keys.map((range) => {
      const text = keysOf(range);
      if (text === null)
        return h(
          "span",
          { class: "chip", title: "etcdctl can revoke this range" },
          `${range.access} ${range.key} .. ${range.range_end}`,
        );
      return granted(name, `${range.access} ${text}`, () => calls.setKeys(false, name, range.access, text));
    }),
    ...rights.map((right) => granted(name, right, () => calls.setRight(false, name, right))),
    ...machines.map((machine) => granted(name, `call ${machine}`, () => calls.setRight(false, name, "call", machine))),
    ...single.map((it) => granted(name, `call ${it}`, () => calls.setRight(false, name, "call", ...it.split("/")))),
    ...Object.entries(acts).map(([machine, prefix]) =>
      granted(name, `act ${machine} as ${prefix}`, () => calls.setActing(false, name, machine)),
    ),
  ];
  const kind = "quiet";
  const rows = roles.map((role) => [
    h("strong", "", role.name),
    role.name === "root" ? "everything" : rightsOf(role).length ? rightsOf(role) : h("span", "hint", "nothing"),
    [
      button("Grant keys", () => grantKeys(role), { kind, name: `Grant keys: ${role.name}` }),
      button("Grant right", () => grantRight(role.name), { kind, name: `Grant right: ${role.name}` }),
      button("Delete", () => remove(role.name), { kind: "quiet destructive", name: `Delete ${role.name}` }),
    ],
  ]);
  return [
    h(
      "div",
      "bar spread",
      h("p", "hint", "The role root always exists, and may do everything."),
      button("Add a role", add),
    ),
    rows.length
      ? [table("Roles", ["Role", "May", ""], rows), asCommand(calls.roles())]
      : empty("No roles yet", commands([calls.addRole("shop"), calls.setKeys(true, "shop", "readwrite", "shop/*")])),
  ];
}
