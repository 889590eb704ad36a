// The login providers of end users.

import { send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { h } from "../../lib/dom.js";
import { parseName } from "../../lib/exact.js";
import { counted, wordsOf } from "../../lib/formats.js";
import { session } from "../../lib/session.js";
import { asCommand, button, empty, table } from "../../ui/parts.js";
import { askVersioned, followingVersioned } from "../../ui/versioned.js";

/** @typedef {import("../../ui/versioned.js").Versioned<Issuer[]>} Seen */

/** @param {Issuer[]} issuers @param {string} name */
const named = (issuers, name) => issuers.find((issuer) => issuer.name === name);

/** @param {Issuer | undefined} issuer */
const hasFixedKeys = (issuer) => Boolean(issuer && !issuer.discovery);

/** @param {string} text */
function keySet(text) {
  try {
    return JSON.parse(text);
  } catch {
    throw new Error('The keys are not JSON. A JWK set has the form {"keys": [...]}.');
  }
}

/**
 * The settings that can be changed later.
 * @param {Issuer} [old] @returns {Field[]}
 */
function changeableFields(old) {
  const separator = ", ";
  /** @type {Field} */
  const discovery = { name: "discovery", label: "Drop the fixed keys, and use OIDC discovery", type: "checkbox" };
  return [
    {
      name: "audience",
      label: "Audiences",
      value: old?.audiences.join(separator),
      separator,
      hint: "The aud or azp of the tokens, separated by commas. Without any, only tokens that have no aud are accepted.",
    },
    {
      name: "machines",
      label: "State machines",
      value: old?.machines.join(separator),
      separator,
      required: true,
      hint: "Separated by commas.",
    },
    {
      name: "claims",
      label: "Claims",
      value: old?.claims.join(separator),
      separator,
      hint: "Those that a service sees, such as email, separated by commas.",
    },
    {
      name: "jwks",
      label: "Keys",
      type: "textarea",
      value: old?.jwks_url ?? "",
      hint: `A JWK set, or its URL. Leave it empty ${hasFixedKeys(old) ? "to keep the fixed keys" : "for OIDC discovery"}.`,
    },
    ...(hasFixedKeys(old) ? [discovery] : []),
  ];
}

/**
 * An item may contain a space. One with a comma stays whole while its list is not edited.
 * @param {string} text @param {string[]} old
 */
const itemsOf = (text, old = []) =>
  text === old.join(", ") ? old : text.split(",").flatMap((item) => item.trim() || []);

/** @param {Values} values @param {Issuer} [old] */
function settingsOf({ audience, machines, claims, jwks, discovery }, old) {
  const keys = jwks.trim();
  if (keys && discovery) throw new Error("Give keys or choose discovery, not both.");
  const isUrl = /^https?:/.test(keys);
  return {
    audiences: itemsOf(audience, old?.audiences),
    machines: wordsOf(machines),
    claims: itemsOf(claims, old?.claims),
    jwks_url: isUrl ? keys : undefined,
    jwks: keys && !isUrl ? keySet(keys) : undefined,
    discovery: discovery || (!keys && old?.jwks_url) ? /** @type {const} */ (true) : undefined,
  };
}

/** @param {Seen} seen */
const add = (seen) =>
  askVersioned(seen, {
    title: "Add an issuer",
    fields: () => [
      { name: "name", label: "Name", required: true, hint: "A service sees the end users as NAME:SUBJECT." },
      { name: "issuer", label: "URL", required: true, hint: "The iss of the tokens." },
      { name: "subject_claim", label: "Subject claim", value: "sub", hint: "The claim that identifies an end user." },
      ...changeableFields(),
      {
        name: "force",
        label: "Take over the name of a removed issuer",
        type: "checkbox",
        hint: "Its end users' rows then belong to those with the same subjects here.",
      },
    ],
    basis: (issuers, { name }) => named(issuers, name),
    calls(values, issuers) {
      // The node would replace its settings.
      if (named(issuers, values.name)) throw new Error("There is an issuer of this name.");
      const claim = parseName(values.subject_claim, "The subject claim");
      return [
        calls.addIssuer(parseName(values.name), {
          issuer: parseName(values.issuer, "The URL"),
          subject_claim: claim && claim !== "sub" ? claim : undefined,
          force: values.force ? true : undefined,
          ...settingsOf(values),
        }),
      ];
    },
    typed: ({ force, name }) => (force ? name : ""),
    submit: "Add issuer",
    done: (_, { name }) => `The issuer ${name} is added.`,
  });

/** @param {Seen} seen @param {Issuer} issuer */
const edit = (seen, { name, issuer: url, subject_claim: claim }) =>
  askVersioned(seen, {
    title: `Edit the issuer ${name}`,
    content: h(
      "p",
      "",
      `Its URL stays ${url}, and its subject claim ${claim}. Open pages of its end users connect again.`,
    ),
    fields: (issuers) => changeableFields(named(issuers, name)),
    basis: (issuers) => named(issuers, name),
    calls(values, issuers) {
      const old = named(issuers, name);
      if (old?.issuer !== url) throw new Error("This issuer has been removed.");
      return [calls.setIssuer(name, { issuer: url, ...settingsOf(values, old) })];
    },
    submit: "Save issuer",
    done: () => `The issuer ${name} is saved.`,
  });

/** @param {Seen} seen @param {string} name */
const remove = (seen, name) =>
  askVersioned(seen, {
    title: `Remove the issuer ${name}`,
    content: h("p", "", "Its tokens are refused from now on. The rows of its end users stay."),
    basis: (issuers) => named(issuers, name),
    calls: () => [calls.removeIssuer(name)],
    submit: "Remove issuer",
    isDangerous: true,
    done: () => `The issuer ${name} is removed.`,
  });

/** @param {Seen} seen */
function draw(seen) {
  const rows = seen.data.map((issuer) => [
    h("strong", "", issuer.name),
    issuer.issuer,
    issuer.audiences.join(", ") || "none",
    issuer.machines.join(", "),
    issuer.claims.join(", "),
    `${counted(issuer.keys.length, "key")}, ${issuer.discovery ? "discovered" : "fixed"}`,
    [
      button("Edit", () => edit(seen, issuer), { kind: "quiet", name: `Edit ${issuer.name}` }),
      button("Remove", () => remove(seen, issuer.name), { kind: "quiet destructive", name: `Remove ${issuer.name}` }),
    ],
  ]);
  const heads = ["Issuer", "URL", "Audiences", "State machines", "Claims", "Keys", ""];
  return [
    h(
      "div",
      "bar spread",
      h("p", "hint", "With a token of an issuer, an end user can call the functions that a service has opened."),
      button("Add an issuer", () => add(seen), { lacks: session.me?.user ? null : "authentication to be on" }),
    ),
    rows.length ? [table("Issuers", heads, rows), asCommand(calls.issuers())] : empty("No issuers yet"),
  ];
}

export const issuersTab = () => followingVersioned((signal) => send(calls.issuers(), { signal }), draw);
