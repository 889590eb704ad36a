// The requests for users and end users. `calls.js` exports them with the others.

import { fromText } from "./bytes.js";
import { call, flagIf } from "./call.js";

export const whoami = () => ({ ...call("GET", ["whoami"], {}, ["whoami"]), seconds: 8 });
export const auth = () => call("GET", ["auth"]);
/** @param {string} user @param {string} password @returns {Call} */
export const logIn = (user, password) => ({
  ...call("POST", ["login"]),
  body: fromText(JSON.stringify({ user, password })),
  seconds: 4,
});
/** @param {boolean} enabled */
export const setAuth = (enabled) => call("PUT", ["auth"], { enabled }, ["auth", enabled ? "on" : "off"]);
export const users = () => call("GET", ["users"], {}, ["user", "ls"]);
/** @param {string} name @param {string} password @returns {Call} */
export const addUser = (name, password) => ({
  ...call(
    "POST",
    ["users", name],
    {},
    ["user", "add", ...flagIf("--no-password", !password), ...flagIf("--whole-name", name.includes(":"))],
    name,
  ),
  body: password ? { password } : undefined,
});
/** @param {string} name @param {string} password @returns {Call} */
export const setPassword = (name, password) => ({
  ...call("PUT", ["users", name], {}, ["user", "passwd"], name),
  body: { password },
});
/** @param {string} name */
export const removeUser = (name) => call("DELETE", ["users", name], {}, ["user", "rm"], name);
/** @param {boolean} gives @param {string} user @param {string} role */
export const setRole = (gives, user, role) =>
  call(gives ? "PUT" : "DELETE", ["users", user, "roles", role], {}, ["user", gives ? "grant" : "revoke"], user, role);
export const roles = () => call("GET", ["roles"], {}, ["role", "ls"]);
/** @param {string} name */
export const addRole = (name) => call("POST", ["roles", name], {}, ["role", "add"], name);
/** @param {string} name */
export const removeRole = (name) => call("DELETE", ["roles", name], {}, ["role", "rm"], name);

/** @param {boolean} gives @param {string} role @param {string} access @param {string} keys A key, or a prefix with `*` after it. */
export function setKeys(gives, role, access, keys) {
  const range = keys.endsWith("*") ? { prefix: fromText(keys.slice(0, -1)) } : { key: fromText(keys) };
  return call(
    gives ? "PUT" : "DELETE",
    ["roles", role, "keys"],
    { access, ...range },
    ["role", gives ? "grant" : "revoke"],
    role,
    access,
    keys,
  );
}

/** @param {boolean} gives @param {string} role @param {string} right @param {string} machine @param {string} only */
export const setRight = (gives, role, right, machine = "", only = "") =>
  call(
    gives ? "PUT" : "DELETE",
    ["roles", role, "rights", right],
    { machine: fromText(machine) || undefined, only: fromText(only) || undefined },
    ["role", gives ? "grant" : "revoke", ...(machine ? ["--machine", machine] : []), ...(only ? ["--only", only] : [])],
    role,
    right,
  );
/** @param {boolean} gives @param {string} role @param {string} machine @param {string} prefix */
export const setActing = (gives, role, machine, prefix = "") =>
  call(
    gives ? "PUT" : "DELETE",
    ["roles", role, "rights", "act"],
    { machine: fromText(machine), prefix: fromText(prefix) || undefined },
    ["role", gives ? "grant" : "revoke", `--machine=${machine}`, ...flagIf(`--prefix=${prefix}`, prefix)],
    role,
    "act",
  );
/** @param {boolean} gives @param {string} role @param {string} prefix Empty for all keys. */
export const setRulesRight = (gives, role, prefix) =>
  call(
    gives ? "PUT" : "DELETE",
    ["roles", role, "rights", "rules"],
    { prefix: fromText(prefix) || undefined },
    ["role", gives ? "grant" : "revoke", ...flagIf(`--prefix=${prefix}`, prefix)],
    role,
    "rules",
  );
export const tokens = () => call("GET", ["tokens"], {}, ["token", "ls"]);
/** @param {string} user @param {string} name @param {string} ttl @returns {Call} */
export const addToken = (user, name, ttl) => ({
  ...call(
    "POST",
    ["tokens"],
    { user: fromText(user), name: fromText(name), ttl: fromText(ttl) || undefined },
    ["token", "add", ...(ttl ? ["--ttl", ttl] : [])],
    user,
    name,
  ),
  isCreation: true,
});
/** @param {string} user @param {string} name */
export const revokeToken = (user, name) =>
  call("DELETE", ["tokens"], { user: fromText(user), name: fromText(name) }, ["token", "rm"], user, name);

// End users

export const issuers = () => call("GET", ["issuers"], {}, ["issuer", "ls"]);
/**
 * @typedef {Pick<Issuer, "issuer" | "audiences" | "machines" | "claims">
 *   & { subject_claim?: string, jwks_url?: string, jwks?: unknown, discovery?: true, force?: true }} IssuerSettings
 */

/**
 * Shown as `rkv api`. The node keeps the settings and the keys that are left out.
 * @param {string} name @param {IssuerSettings} settings @returns {Call}
 */
export const setIssuer = (name, { audiences, ...others }) => ({
  ...call("PUT", ["issuers", name]),
  body: fromText(JSON.stringify({ ...others, audience: audiences })),
});

/** @param {string} name @param {IssuerSettings} settings @returns {Call} */
export function addIssuer(name, settings) {
  const { issuer, audiences, machines, claims, subject_claim, jwks_url, jwks, force } = settings;
  const words = [
    ...["issuer", "add", `--issuer=${issuer}`, `--machine=${machines}`],
    ...(audiences.length ? audiences.map((audience) => `--audience=${audience}`) : ["--no-audience"]),
    ...flagIf(`--claims=${claims}`, claims.length),
    ...flagIf(`--subject-claim=${subject_claim}`, subject_claim),
    ...flagIf(`--jwks-url=${jwks_url}`, jwks_url),
    ...flagIf("--force", force),
  ];
  // `--jwks` takes a file.
  return { ...setIssuer(name, settings), rkv: jwks === undefined ? { words, args: [name] } : undefined };
}
/** @param {string} name */
export const removeIssuer = (name) => call("DELETE", ["issuers", name], {}, ["issuer", "rm"], name);
/** @param {string} machine */
export const origins = (machine) => call("GET", ["machines", machine, "origins"], {}, ["machine", "origins"], machine);
/** @param {string} machine @param {string[]} list @returns {Call} */
export function setOrigins(machine, list) {
  const words = ["machine", "origins", ...flagIf("--clear", !list.length)];
  return {
    ...call("PUT", ["machines", machine, "origins"], {}, words, machine, ...list),
    body: fromText(JSON.stringify(list)),
  };
}
