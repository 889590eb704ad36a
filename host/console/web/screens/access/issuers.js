// The login providers of end users.

import { send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { h } from "../../lib/dom.js";
import { counted, wordsOf } from "../../lib/formats.js";
import { session } from "../../lib/session.js";
import { ask } from "../../ui/dialog.js";
import { asCommand, button, empty, table } from "../../ui/parts.js";

/** @param {string} text */
function keySet(text) {
  try {
    return text.trim() ? JSON.parse(text) : undefined;
  } catch {
    throw new Error('The keys are not JSON. A JWK set has the form {"keys": [...]}.');
  }
}

/**
 * The settings that can be changed later.
 * @param {Issuer} [old] @returns {Field[]}
 */
const changeableFields = (old) => [
  {
    name: "audience",
    label: "Audiences",
    value: old?.audiences.join(", "),
    hint: "The aud or azp of the tokens, separated by commas. Without any, only tokens that have no aud are accepted.",
  },
  {
    name: "machines",
    label: "State machines",
    value: old?.machines.join(", "),
    required: true,
    hint: "Separated by commas.",
  },
  {
    name: "claims",
    label: "Claims",
    value: old?.claims.join(", "),
    hint: "Those that a service sees, such as email, separated by commas.",
  },
  {
    name: "jwks",
    label: "Keys",
    type: "textarea",
    value: old?.jwks_url ?? "",
    // The node does not show the keys, and an empty field would turn to discovery.
    required: old && !old.discovery,
    hint:
      old && !old.discovery
        ? "Its keys are fixed: paste the JWK set again, or give its URL."
        : "A JWK set, or its URL. Leave it empty for OIDC discovery.",
  },
];

/** @param {Values} values @param {Issuer} [old] */
function callOf({ name, issuer, subject_claim, audience, machines, claims, jwks }, old) {
  const keys = /^https?:/.test(jwks.trim()) ? { jwks_url: jwks.trim() } : { jwks: keySet(jwks) };
  // An audience may contain a space or a comma.
  const isKept = old && audience === old.audiences.join(", ");
  return calls.addIssuer(name, {
    issuer,
    audiences: isKept ? old.audiences : wordsOf(audience),
    machines: wordsOf(machines),
    claims: wordsOf(claims),
    subject_claim: subject_claim && subject_claim !== "sub" ? subject_claim : undefined,
    ...keys,
  });
}

/** @type {import("./screen.js").Tab} */
export async function issuersTab(done) {
  /** @type {Issuer[]} */
  const issuers = await send(calls.issuers());
  const add = () =>
    ask({
      title: "Add an issuer",
      fields: [
        { name: "name", label: "Name", required: true, hint: "A service sees the end users as NAME:SUBJECT." },
        { name: "issuer", label: "URL", required: true, hint: "The iss of the tokens." },
        { name: "subject_claim", label: "Subject claim", value: "sub", hint: "The claim that identifies an end user." },
        ...changeableFields(),
      ],
      calls(values) {
        // The node would replace its settings.
        if (issuers.some((it) => it.name === values.name)) throw new Error("There is an issuer of this name.");
        return [callOf(values)];
      },
      submit: "Add issuer",
      done: (_, { name }) => done(`The issuer ${name} is added.`),
    });
  /** @param {Issuer} old */
  const edit = (old) =>
    ask({
      title: `Edit the issuer ${old.name}`,
      content: h(
        "p",
        "",
        `Its URL stays ${old.issuer}, and its subject claim ${old.subject_claim}. Open pages of its end users connect again.`,
      ),
      fields: changeableFields(old),
      calls: (values) => [
        callOf({ ...values, name: old.name, issuer: old.issuer, subject_claim: old.subject_claim }, old),
      ],
      submit: "Save issuer",
      done: () => done(`The issuer ${old.name} is saved.`),
    });
  /** @param {string} name */
  const remove = (name) =>
    ask({
      title: `Remove the issuer ${name}`,
      content: h("p", "", "Its tokens are refused from now on. The rows of its end users stay."),
      calls: () => [calls.removeIssuer(name)],
      submit: "Remove issuer",
      isDangerous: true,
      done: () => done(`The issuer ${name} is removed.`),
    });
  const rows = issuers.map((it) => [
    h("strong", "", it.name),
    it.issuer,
    it.audiences.join(", ") || "none",
    it.machines.join(", "),
    it.claims.join(", "),
    `${counted(it.keys.length, "key")}, ${it.discovery ? "discovered" : "fixed"}`,
    [
      button("Edit", () => edit(it), { kind: "quiet", name: `Edit ${it.name}` }),
      button("Remove", () => remove(it.name), { kind: "quiet destructive", name: `Remove ${it.name}` }),
    ],
  ]);
  const heads = ["Issuer", "URL", "Audiences", "State machines", "Claims", "Keys", ""];
  return [
    h(
      "div",
      "bar spread",
      h("p", "hint", "With a token of an issuer, an end user can call the functions that a service has opened."),
      button("Add an issuer", add, { lacks: session.me?.user ? null : "authentication to be on" }),
    ),
    rows.length ? [table("Issuers", heads, rows), asCommand(calls.issuers())] : empty("No issuers yet"),
  ];
}
