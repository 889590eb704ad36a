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
        { name: "audience", label: "Audience", required: true, hint: "The aud or azp of the tokens." },
        { name: "machines", label: "State machines", required: true, hint: "Separated by commas." },
        { name: "claims", label: "Claims", hint: "Those that a service sees, such as email, separated by commas." },
        { name: "jwks", label: "Keys", type: "textarea", hint: "A JWK set. Leave it empty for OIDC discovery." },
      ],
      calls({ name, issuer, audience, machines, claims, jwks }) {
        // The node would replace its settings.
        if (issuers.some((it) => it.name === name)) throw new Error("There is an issuer of this name.");
        const lists = { machines: wordsOf(machines), claims: wordsOf(claims) };
        return [calls.addIssuer(name, { issuer, audience, ...lists, jwks: keySet(jwks) })];
      },
      submit: "Add issuer",
      done: (_, { name }) => done(`The issuer ${name} is added.`),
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
    it.audience,
    it.machines.join(", "),
    it.claims.join(", "),
    `${counted(it.keys.length, "key")}, ${it.discovery ? "discovered" : "fixed"}`,
    button("Remove", () => remove(it.name), { kind: "quiet destructive", name: `Remove ${it.name}` }),
  ]);
  const heads = ["Issuer", "URL", "Audience", "State machines", "Claims", "Keys", ""];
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
