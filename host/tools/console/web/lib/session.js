// Who uses the console. The token is in `sessionStorage`, and new tabs get it from the others.

import { ApiError, BASE, identity, request, send } from "./api.js";
import { fromText, randomId } from "./bytes.js";
import * as calls from "./calls.js";
import { wait } from "./time.js";

/** A proxy may serve several clusters from one origin. */
const NAME = `rkv-session ${BASE.pathname}`;

/**
 * `name` is missing for a token that the user has brought, which the console must not revoke.
 * @typedef {{ token: string, name?: string }} Token
 */

/** Fires `change` when the user or its rights are different. */
export const session = Object.assign(new EventTarget(), {
  /** @type {Me | null} */
  me: null,
  /**
   * Empty while authentication is off.
   * @type {"" | "token" | "password" | "certificate"}
   */
  by: "",
  /** Whether the cluster was founded with `--secure`. */
  isPermanent: false,
  /** Why the user has to sign in again. */
  notice: "",
});

const channel = new BroadcastChannel(NAME);

/**
 * Kept, in memory only, until a majority can make a token.
 * @type {{ user: string, password: string } | null}
 */
let pending = null;

/**
 * The token of a sign-out that the cluster has not confirmed. The user's next sign-in revokes it.
 * @type {{ user: string, name: string } | null}
 */
let unrevoked = null;

/** @returns {Token | null} */
const stored = () => JSON.parse(sessionStorage.getItem(NAME) ?? "null");

/** @param {Token | null} token */
function use(token) {
  if (token) sessionStorage.setItem(NAME, JSON.stringify(token));
  else sessionStorage.removeItem(NAME);
  identity.authorization = token ? `Bearer ${token.token}` : "";
  pending = null;
}

/** @param {Me | null} me */
function become(me) {
  const hasChanged = JSON.stringify(me) !== JSON.stringify(session.me);
  session.me = me;
  session.by = !me?.user ? "" : pending ? "password" : stored() ? "token" : "certificate";
  if (hasChanged) session.dispatchEvent(new Event("change"));
}

/** @param {string} notice */
function forget(notice) {
  session.notice = notice;
  use(null);
  become(null);
}

identity.onRefused = () => {
  if (session.me) forget(session.by ? "Your sign-in has expired or was revoked." : "Authentication is on now.");
  else use(null);
};

/** @param {unknown} error */
const isRefusal = (error) => error instanceof ApiError && error.status === 401;

async function identify() {
  const asked = identity.authorization;
  try {
    const me = await send(calls.whoami(), { retries: 0 });
    if (asked === identity.authorization) become(me);
  } catch (error) {
    if (!isRefusal(error)) throw error;
  }
}

/** Whether the user has signed in with a password. */
export const knowsPassword = () => Boolean(pending || stored()?.name);

/**
 * Credentials that stand for the password. A token that is made with them ends with no other token.
 * @param {string} user @param {string} password
 */
export async function logIn(user, password) {
  const { token } = await send(calls.logIn(user, password), { authorization: "", retries: 0 });
  return `Bearer ${token}`;
}

/**
 * A login lasts five minutes, so it is traded for a token of the console's own.
 * @param {string} user @param {string} password
 */
async function makeToken(user, password) {
  const authorization = await logIn(user, password);
  const name = `console-${randomId().slice(0, 12)}`;
  const { token } = await send(calls.addToken(user, name, "8h"), { authorization });
  return { token, name };
}

/** @param {Token} token */
async function share(token) {
  use(token);
  channel.postMessage({ token });
  await identify();
}

/** @param {string} user @param {string} password */
export async function signIn(user, password) {
  const token = await makeToken(user, password).catch((error) => {
    if (isRefusal(error)) throw error;
  });
  if (token) return share(token);
  // Each node checks a password by itself, also without a majority.
  const authorization = `Basic ${btoa(fromText(`${user}:${password}`))}`;
  const me = await send(calls.whoami(), { authorization });
  identity.authorization = authorization;
  pending = { user, password };
  become(me);
}

/** @param {string} token */
export async function signInWithToken(token) {
  if (!/^[!-~]+$/.test(token)) throw new Error("A token has only letters and digits.");
  await send(calls.whoami(), { authorization: `Bearer ${token}` });
  await share({ token });
}

export async function signOut() {
  const [name, user] = [stored()?.name, session.me?.user];
  let notice = "You have signed out.";
  if (name && user) {
    await send(
      { ...calls.revokeToken(user, name), seconds: 4 },
      { authorization: identity.authorization, retries: 1 },
    ).catch((error) => {
      if (isRefusal(error)) return;
      unrevoked = { user, name };
      notice += ` The cluster has not confirmed that the token ${name} is revoked. It expires within 8 hours.`;
    });
  }
  channel.postMessage({ end: notice });
  forget(notice);
}

channel.addEventListener("message", ({ data }) => {
  if (data.asks && stored()) channel.postMessage({ token: stored() });
  if (data.end && session.by !== "certificate") forget(data.end);
  if (data.token && !stored()) {
    use(data.token);
    identify().catch(() => {});
  }
});

/** Finds out who the user is. Afterwards `session.me` is null if it has to sign in. */
export async function start() {
  const token = stored();
  if (token) use(token);
  else channel.postMessage({ asks: true });
  const auth = await send(calls.auth());
  session.isPermanent = auth.permanent;
  if (auth.enabled && !stored()) await wait(new AbortController().signal, 200, [[channel, "message"]]);
  await identify();
}

/** Whether the node can serve a write. A login that cannot succeed still costs a password hash and an audit line. */
const isReady = () =>
  request(calls.readiness(), async () => true, { authorization: "", retries: 0 }).catch(() => false);

/** Learns of changed rights, and replaces a password by a token once that is possible. */
export async function refresh() {
  const waiting = pending;
  const token = waiting && (await isReady()) && (await makeToken(waiting.user, waiting.password).catch(() => null));
  // An error shows in the requests of the screen, too.
  if (token && waiting === pending) await share(token).catch(() => {});
  else if (session.me) await identify().catch(() => {});
  if (unrevoked && unrevoked.user === session.me?.user && stored()) {
    const status = await send(calls.revokeToken(unrevoked.user, unrevoked.name), { retries: 0 }).catch(
      (error) => error.status,
    );
    if (status === null || status === 404) unrevoked = null;
  }
}
