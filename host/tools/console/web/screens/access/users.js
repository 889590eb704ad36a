// Users and their roles.

import { send } from "../../lib/api.js";
import { shownName } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { h } from "../../lib/dom.js";
import { parseKeys, parseName } from "../../lib/exact.js";
import { asCommand, button, chip, commands, empty, table } from "../../ui/parts.js";
import { askVersioned, followingVersioned } from "../../ui/versioned.js";
import { ACCESS, roleNamed } from "./roles.js";

/** @typedef {{ users: User[], roles: Role[] }} Both */
/** @typedef {import("../../ui/versioned.js").Versioned<Both>} Seen */

/** @param {Both} both @param {string} name */
const userNamed = ({ users }, name) => users.find((user) => user.name === name);

/** @param {Both} both */
const roleNames = ({ roles }) => [...new Set([...roles.map((role) => role.name), "root"])];

/** @param {string[]} names @returns {[string, string][]} */
const options = (names) => names.map((name) => [name, name === "root" ? "root: may do everything" : shownName(name)]);

/** @param {Values} values @param {Both} both */
function adding({ name, password, role, prefix, access }, both) {
  const user = [calls.addUser(parseName(name), password), ...(role ? [calls.setRole(true, name, role)] : [])];
  if (!prefix) return user;
  if (roleNames(both).includes(name))
    throw new Error(`There is a role ${name} already. Choose it above, and leave the prefix empty.`);
  const keys = parseKeys(`${parseKeys(prefix).replace(/\*$/, "")}*`);
  return [...user, calls.addRole(name), calls.setKeys(true, name, access, keys), calls.setRole(true, name, name)];
}

/** @param {Seen} seen */
const add = (seen) =>
  askVersioned(seen, {
    title: "Add a user",
    fields: (both) => [
      { name: "name", label: "Name", required: true },
      {
        name: "password",
        label: "Password",
        type: "password",
        hint: "Without one, the user needs a token or a certificate.",
      },
      { name: "role", label: "Role", options: [["", "none"], ...options(roleNames(both))] },
      {
        name: "prefix",
        label: "Keys that begin with",
        hint: "Optional, such as shop/. This makes a role with the user's name for these keys.",
      },
      { name: "access", label: "Access to these keys", options: ACCESS },
    ],
    basis: (both, { name, role }) => [userNamed(both, name), roleNamed(both.roles, name), roleNamed(both.roles, role)],
    calls: adding,
    submit: "Add user",
    done: (_, { name }) => `The user ${name} is added.`,
  });

/** @param {Seen} seen @param {User} user */
const grant = (seen, { name, roles: had }) =>
  askVersioned(seen, {
    title: `Give ${shownName(name)} a role`,
    fields(both) {
      const others = options(roleNames(both).filter((role) => !had.includes(role)));
      return [{ name: "role", label: "Role", required: true, options: [["", "Choose one"], ...others] }];
    },
    basis: (both, { role }) => [userNamed(both, name), roleNamed(both.roles, role)],
    calls: ({ role }) => [calls.setRole(true, name, role)],
    submit: "Give role",
    done: (_, { role }) => `${name} has the role ${role}.`,
  });

/** @param {Seen} seen @param {string} name @param {string} role */
function roleChip(seen, name, role) {
  const title = `Take the role ${shownName(role)} from ${shownName(name)}`;
  return chip(shownName(role), title, () =>
    askVersioned(seen, {
      title,
      basis: (both) => userNamed(both, name),
      calls: () => [calls.setRole(false, name, role)],
      submit: "Take role",
      isDangerous: true,
      done: () => `${name} no longer has the role ${role}.`,
    }),
  );
}

/**
 * It has no basis: the list would not show that somebody else has set a password.
 * @param {Seen} seen @param {string} name
 */
const setPassword = (seen, name) =>
  askVersioned(seen, {
    title: `Set the password of ${shownName(name)}`,
    content: h("p", "", "This revokes all tokens of the user, and signs it out."),
    fields: () => [{ name: "password", label: "New password", type: "password", required: true }],
    calls: ({ password }) => [calls.setPassword(name, password)],
    submit: "Set password",
    done: () => "The password is set.",
  });

/** @param {Seen} seen @param {string} name */
const remove = (seen, name) =>
  askVersioned(seen, {
    title: `Delete the user ${shownName(name)}`,
    content: h("p", "", "Its tokens and certificates stop working. Its roles stay."),
    basis: (both) => userNamed(both, name),
    calls: () => [calls.removeUser(name)],
    submit: "Delete user",
    isDangerous: true,
    done: () => `The user ${name} is deleted.`,
  });

/** @param {Seen} seen */
function draw(seen) {
  const rows = seen.data.users.map((user) => {
    const [name, kind] = [shownName(user.name), "quiet"];
    return [
      h("strong", "", name),
      user.roles.length ? user.roles.map((role) => roleChip(seen, user.name, role)) : h("span", "hint", "none"),
      user.has_password ? "yes" : "no",
      [
        button("Give role", () => grant(seen, user), { kind, name: `Give role: ${name}` }),
        button("Set password", () => setPassword(seen, user.name), { kind, name: `Set password: ${name}` }),
        button("Delete", () => remove(seen, user.name), { kind: "quiet destructive", name: `Delete ${name}` }),
      ],
    ];
  });
  return [
    h(
      "div",
      "bar spread",
      h("p", "hint", "A user has the rights of all its roles."),
      button("Add a user", () => add(seen)),
    ),
    rows.length
      ? [table("Users", ["User", "Roles", "Password", ""], rows), asCommand(calls.users())]
      : empty("No users yet", commands([calls.addUser("shop", " ")])),
  ];
}

/** @param {AbortSignal} [signal] @returns {Promise<Both>} */
async function read(signal) {
  const [users, roles] = await Promise.all([send(calls.users(), { signal }), send(calls.roles(), { signal })]);
  return { users, roles };
}

export const usersTab = () => followingVersioned(read, draw);
