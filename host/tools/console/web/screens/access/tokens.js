// Tokens for programs.

import { ApiError, send } from "../../lib/api.js";
import { shownName } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { h } from "../../lib/dom.js";
import { parseName } from "../../lib/exact.js";
import { counted, duration } from "../../lib/formats.js";
import { knowsPassword, logIn, session } from "../../lib/session.js";
import { ask } from "../../ui/ask.js";
import { showOnce } from "../../ui/dialog.js";
import { asCommand, button, commands, empty, table } from "../../ui/parts.js";
import { askVersioned, followingVersioned } from "../../ui/versioned.js";

/** @typedef {{ tokens: { user: string, name: string, id: string, end: string }[], logins: number, users: string[] }} Listed */
/** @typedef {import("../../ui/versioned.js").Versioned<Listed>} Seen */

/**
 * A token ends with the token that has made it, and the console's own lasts 8 hours.
 * @param {string} own @returns {Field[]}
 */
function passwordFields(own) {
  if (session.by === "certificate") return [];
  const hint = knowsPassword()
    ? "With it, the new token outlasts your sign-in."
    : "Optional. Without it, the new token ends with the token that you have signed in with.";
  return [{ name: "password", label: `Password of ${own}`, type: "password", required: knowsPassword(), hint }];
}

/** @param {string} own @param {Call} call @param {string | undefined} password */
async function create(own, call, password) {
  try {
    return await send(call, { authorization: password ? await logIn(own, password) : undefined });
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    if (error.status === 401 && password) throw new Error("Nothing was created: the password is wrong.");
    if (error.status !== 412) throw error;
    throw new Error(
      call.inDoubt
        ? "Your first attempt has created the token, but its secret is lost. Revoke it, and create it again."
        : "Nothing was created: the user has a token of this name. Revoke that first, or choose another name.",
    );
  }
}

/** @param {string} own @param {string[]} users */
const add = (own, users) =>
  ask({
    title: "Create a token",
    fields: [
      { name: "name", label: "Name", required: true, hint: "What it is for, such as deploy." },
      {
        name: "user",
        label: "User",
        value: own,
        options: users.map((name) => [name, shownName(name)]),
        hint: "The token has the rights of this user.",
      },
      { name: "ttl", label: "Expires after", value: "90d", required: true, hint: "Such as 8h or 90d, or never." },
      ...passwordFields(own),
    ],
    calls: ({ user, name, ttl }) => [calls.addToken(user, parseName(name), ttl === "never" ? "" : ttl)],
    send: (call, { password }) => create(own, call, password),
    submit: "Create token",
    done({ token }, { name }) {
      showOnce(`The token ${name}`, token, "Programs send it as Authorization: Bearer. rkv takes it from RKV_TOKEN.");
    },
  });

/** @param {Seen} seen @param {string} user @param {string} name */
const revoke = (seen, user, name) =>
  askVersioned(seen, {
    title: `Revoke the token ${shownName(name)} of ${shownName(user)}`,
    content: h("p", "", "Programs that use it, or a token that was made with it, are refused from now on."),
    basis: ({ tokens }) => tokens.find((token) => token.user === user && token.name === name)?.id ?? null,
    readsFirst: true,
    calls: () => [calls.revokeToken(user, name)],
    submit: "Revoke token",
    isDangerous: true,
    done: () => "The token is revoked.",
  });

/** @param {string} own @param {Seen} seen */
function draw(own, seen) {
  const { tokens, logins, users } = seen.data;
  const rows = tokens.map(({ user, name, end }) => [
    h("strong", "", shownName(name)),
    shownName(user),
    end,
    button("Revoke", () => revoke(seen, user, name), {
      kind: "quiet destructive",
      name: `Revoke ${shownName(name)} of ${shownName(user)}`,
    }),
  ]);
  const unlisted = logins > 0 && ` Not listed: ${counted(logins, "login")} of five minutes.`;
  return [
    h(
      "div",
      "bar spread",
      h("p", "hint", "Tokens named console-… are sign-ins to this page.", unlisted),
      button("Create a token", () => add(own, users)),
    ),
    rows.length
      ? [table("Tokens", ["Token", "User", "Expires", ""], rows), asCommand(calls.tokens())]
      : empty("No tokens yet", commands([calls.addToken(own, "deploy", "90d")])),
  ];
}

/** @param {string} own @param {AbortSignal} [signal] @returns {Promise<Listed>} */
async function read(own, signal) {
  /** @type {[{ user: string, name: string, id?: string, expires_in: number | null }[], { name: string }[]]} */
  const [all, users] = await Promise.all([
    send(calls.tokens(), { signal }),
    session.me?.root ? send(calls.users(), { signal }) : [{ name: own }],
  ]);
  const tokens = all
    .filter((token) => token.name)
    .sort((a, b) => a.user.localeCompare(b.user) || a.name.localeCompare(b.name))
    .map(({ user, name, id = "", expires_in: left }) => ({
      user,
      name,
      id,
      end: left === null ? "never" : `in ${duration(left)}`,
    }));
  return { tokens, logins: all.length - tokens.length, users: users.map((user) => user.name) };
}

export function tokensTab() {
  const own = session.me?.user;
  if (!own) return empty("Tokens need authentication", h("p", "", "Turn it on first."));
  return followingVersioned(
    (signal) => read(own, signal),
    (seen) => draw(own, seen),
  );
}
