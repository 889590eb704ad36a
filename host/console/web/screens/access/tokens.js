// Tokens for programs.

import { send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { h } from "../../lib/dom.js";
import { counted, duration } from "../../lib/formats.js";
import { session } from "../../lib/session.js";
import { ask, showOnce } from "../../ui/dialog.js";
import { asCommand, button, commands, empty, table } from "../../ui/parts.js";

/** @type {import("./screen.js").Tab} */
export async function tokensTab(done) {
  const own = session.me?.user;
  if (!own) return empty("Tokens need authentication", h("p", "", "Turn it on first."));
  /** @type {[{ user: string, name: string, expires_in: number | null }[], { name: string }[]]} */
  const [tokens, users] = await Promise.all([
    send(calls.tokens()),
    session.me?.root ? send(calls.users()) : [{ name: own }],
  ]);
  const named = tokens
    .filter((it) => it.name)
    .sort((a, b) => a.user.localeCompare(b.user) || a.name.localeCompare(b.name));
  const add = () =>
    ask({
      title: "Create a token",
      fields: [
        { name: "name", label: "Name", required: true, hint: "What it is for, such as deploy." },
        {
          name: "user",
          label: "User",
          value: own,
          options: users.map(({ name }) => [name, name]),
          hint: "The token has the rights of this user.",
        },
        { name: "ttl", label: "Expires after", value: "90d", hint: "Such as 8h or 90d. Leave it empty for never." },
      ],
      calls({ user, name, ttl }) {
        // The node would replace it, and lock its program out.
        if (named.some((it) => it.user === user && it.name === name))
          throw new Error("The user has a token of this name. Revoke that first.");
        return [calls.addToken(user, name, ttl)];
      },
      submit: "Create token",
      async done({ token }, { name }) {
        await done("");
        showOnce(`The token ${name}`, token, "Programs send it as Authorization: Bearer. rkv takes it from RKV_TOKEN.");
      },
    });
  /** @param {string} user @param {string} name */
  const revoke = (user, name) =>
    ask({
      title: `Revoke the token ${name} of ${user}`,
      content: h("p", "", "Programs that use it are refused from now on."),
      calls: () => [calls.revokeToken(user, name)],
      submit: "Revoke token",
      isDangerous: true,
      done: () => done("The token is revoked."),
    });
  const rows = named.map(({ user, name, expires_in: left }) => [
    h("strong", "", name),
    user,
    left === null ? "never" : `in ${duration(left)}`,
    button("Revoke", () => revoke(user, name), { kind: "quiet destructive", name: `Revoke ${name} of ${user}` }),
  ]);
  const logins = tokens.length - named.length;
  return [
    h(
      "div",
      "bar spread",
      h(
        "p",
        "hint",
        "Tokens named console-… are sign-ins to this page.",
        logins > 0 && ` Not listed: ${counted(logins, "login")} of five minutes.`,
      ),
      button("Create a token", add),
    ),
    rows.length
      ? [table("Tokens", ["Token", "User", "Expires", ""], rows), asCommand(calls.tokens())]
      : empty("No tokens yet", commands([calls.addToken(own, "deploy", "90d")])),
  ];
}
