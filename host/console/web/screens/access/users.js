// Users and their roles.

import { send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { h } from "../../lib/dom.js";
import { ask } from "../../ui/dialog.js";
import { asCommand, button, chip, commands, empty, table } from "../../ui/parts.js";
import { ACCESS } from "./roles.js";

/** @type {import("./screen.js").Tab} */
export async function usersTab(done) {
  /** @type {[User[], Role[]]} */
  const [users, roles] = await Promise.all([send(calls.users()), send(calls.roles())]);
  const names = [...new Set([...roles.map((it) => it.name), "root"])];
  /** @param {string[]} some @returns {[string, string][]} */
  const options = (some) => some.map((name) => [name, name === "root" ? "root: may do everything" : name]);

  /** @param {Values} values */
  const adding = ({ name, password, role, prefix, access }) => {
    if (prefix && names.includes(name))
      throw new Error(`There is a role ${name} already. Choose it above, and leave the prefix empty.`);
    const ownRole = prefix
      ? [
          calls.addRole(name),
          calls.setKeys(true, name, access, `${prefix.replace(/\*$/, "")}*`),
          calls.setRole(true, name, name),
        ]
      : [];
    return [calls.addUser(name, password), ...(role ? [calls.setRole(true, name, role)] : []), ...ownRole];
  };
  const add = () =>
    ask({
      title: "Add a user",
      fields: [
        { name: "name", label: "Name", required: true },
        {
          name: "password",
          label: "Password",
          type: "password",
          hint: "Without one, the user needs a token or a certificate.",
        },
        { name: "role", label: "Role", options: [["", "none"], ...options(names)] },
        {
          name: "prefix",
          label: "Keys that begin with",
          hint: "Optional, such as shop/. This makes a role with the user's name for these keys.",
        },
        { name: "access", label: "Access to these keys", options: ACCESS },
      ],
      calls: adding,
      submit: "Add user",
      done: (_, { name }) => done(`The user ${name} is added.`),
    });
  /** @param {User} user */
  const grant = ({ name, roles: had }) =>
    ask({
      title: `Give ${name} a role`,
      fields: [
        { name: "role", label: "Role", required: true, options: options(names.filter((it) => !had.includes(it))) },
      ],
      calls: ({ role = "" }) => [calls.setRole(true, name, role)],
      submit: "Give role",
      done: (_, { role }) => done(`${name} has the role ${role}.`),
    });
  /** @param {string} name @param {string} role */
  const revoke = (name, role) =>
    ask({
      title: `Take the role ${role} from ${name}`,
      calls: () => [calls.setRole(false, name, role)],
      submit: "Take role",
      isDangerous: true,
      done: () => done(`${name} no longer has the role ${role}.`),
    });
  /** @param {string} name */
  const setPassword = (name) =>
    ask({
      title: `Set the password of ${name}`,
      content: h("p", "", "This revokes all tokens of the user, and signs it out."),
      fields: [{ name: "password", label: "New password", type: "password", required: true }],
      calls: ({ password }) => [calls.setPassword(name, password)],
      submit: "Set password",
      done: () => done("The password is set."),
    });
  /** @param {string} name */
  const remove = (name) =>
    ask({
      title: `Delete the user ${name}`,
      content: h("p", "", "Its tokens and certificates stop working. Its roles stay."),
      calls: () => [calls.removeUser(name)],
      submit: "Delete user",
      isDangerous: true,
      done: () => done(`The user ${name} is deleted.`),
    });

  const kind = "quiet";
  const rows = users.map((user) => [
    h("strong", "", user.name),
    user.roles.length
      ? user.roles.map((role) => chip(role, `Take the role ${role} from ${user.name}`, () => revoke(user.name, role)))
      : h("span", "hint", "none"),
    user.has_password ? "yes" : "no",
    [
      button("Give role", () => grant(user), { kind, name: `Give role: ${user.name}` }),
      button("Set password", () => setPassword(user.name), { kind, name: `Set password: ${user.name}` }),
      button("Delete", () => remove(user.name), { kind: "quiet destructive", name: `Delete ${user.name}` }),
    ],
  ]);
  return [
    h("div", "bar spread", h("p", "hint", "A user has the rights of all its roles."), button("Add a user", add)),
    rows.length
      ? [table("Users", ["User", "Roles", "Password", ""], rows), asCommand(calls.users())]
      : empty("No users yet", commands([calls.addUser("shop", " ")])),
  ];
}
