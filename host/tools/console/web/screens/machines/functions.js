// A form for each command and query of a service with tables.

import { send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { fill, h, patch, view } from "../../lib/dom.js";
import { jsonText, parseSubject } from "../../lib/exact.js";
import { digits, packed } from "../../lib/formats.js";
import { forFunction, forRoot } from "../../lib/rights.js";
import { choicesOf, fetchSchema, fieldsOf, resolved, sampleOf } from "../../lib/schema.js";
import { session } from "../../lib/session.js";
import { every } from "../../lib/time.js";
import { shelf } from "../../lib/work.js";
import { input } from "../../ui/form.js";
import { following } from "../../ui/live.js";
import { empty, forbidden, prose, table } from "../../ui/parts.js";
import { sender } from "./sender.js";

/** An outbox `mail` has a generated function for each of these, such as `mail_take`. */
const OUTBOX_VERBS = ["take", "ack", "fail", "retry", "discard", "dead", "backlog"];

/**
 * The function that was last chosen, for each machine.
 * @type {Map<string, string>}
 */
const chosen = shelf(() => false);

/** @param {Schema} schema @param {string} name */
const isOfOutbox = ({ outboxes = {} }, name) =>
  Object.keys(outboxes).some((outbox) => OUTBOX_VERBS.some((verb) => name === `${outbox}_${verb}`));

/** @param {Schema["commands"][string]} declared */
const markOf = ({ allow }) => (allow ? `, open to ${allow === "users" ? "end users" : allow}` : "");

/**
 * The field of an argument, and what makes JSON of its text.
 * @param {Schema} schema @param {ReturnType<typeof fieldsOf>[0]} argument
 */
function fieldOf(schema, [label, declared, isRequired]) {
  const type = resolved(schema, declared);
  const choices = choicesOf(type);
  const isText = type.type === "string" && !choices;
  const example = type.type === "array" && (type.items?.type === "string" ? '["a", "b"]' : "[1, 2]");
  const isNested = (/** @type {Type} */ it) => it.type === "object" || Boolean(it.oneOf && !choicesOf(it));
  const sample =
    isNested(type) || (type.items && isNested(resolved(schema, type.items))) ? sampleOf(schema, declared) : "";
  const kind = isText
    ? (type.format ?? "Text")
    : sample
      ? "JSON"
      : example
        ? `JSON, as in ${example}`
        : (type.format ?? type.type ?? "JSON");
  const optional = declared.default === undefined ? "Optional" : `Default: ${jsonText(declared.default)}`;
  const names = type.required?.length ? [] : Object.keys(type.properties ?? {});
  const partial = names.length > 0 && `Any of ${names.join(", ")}`;
  const hint = [declared.description?.replace(/\.$/, ""), !choices && kind, partial, !isRequired && optional];
  /** @type {[string, string][] | undefined} */
  const options = choices?.map((it) => [JSON.stringify(it), String(it)]);
  if (!isRequired) options?.unshift(["", "(none)"]);
  // An empty text is a value, too.
  const required = isRequired && !isText;
  /** @param {Values} values */
  const member = (values) => {
    const text = values[`argument-${label}`];
    if (!text && !isRequired) return [];
    const json = isText ? JSON.stringify(text) : packed(text);
    if (json === null) throw new Error(`The argument ${label} is not JSON.`);
    return [`${JSON.stringify(label)}:${json}`];
  };
  const element = input({
    name: `argument-${label}`,
    label,
    type: sample ? "textarea" : isText && !type.format ? "line" : "text",
    isData: isText,
    value: isRequired && sample ? sampleOf(schema, declared, true) : "",
    options,
    required,
    hint: prose(hint.filter(Boolean).join(". ")),
  });
  const area = sample && element.querySelector("textarea");
  if (area) Object.assign(area, { placeholder: sample, rows: Math.min(16, sample.split("\n").length + 1) });
  return { element, member };
}

/**
 * The field for the end user, if the user may act for one.
 * @param {string} machine
 */
function subjectField(machine) {
  const granted = session.me?.acts?.[machine];
  if (!granted && forRoot()) return null;
  const other = granted
    ? ""
    : " For the end users of an issuer, take a role with the right act and its name as the prefix.";
  const hint = `Optional. The service sees the caller ${granted ?? "user"}:SUBJECT, without claims.${other}`;
  return input({ name: "subject", label: "As the end user", hint });
}

/** @param {string} machine @param {Schema} schema @param {string} name */
function formOf(machine, schema, name) {
  const lacks = forFunction(machine, name, isOfOutbox(schema, name));
  if (lacks) return forbidden(lacks, `call ${name}`);
  const isQuery = Object.keys(schema.queries).includes(name);
  const { doc, allow, arguments: type } = (isQuery ? schema.queries : schema.commands)[name];
  const fields = fieldsOf(schema, type).map((argument) => fieldOf(schema, argument));
  return sender(
    `${machine}/${name}`,
    [doc && h("p", "", prose(doc)), fields.map((it) => it.element), allow && subjectField(machine)],
    (values) => {
      const members = fields.flatMap((field) => field.member(values));
      const subject = values.subject && parseSubject(values.subject, session.me?.acts?.[machine] ?? "user");
      return calls.run(machine, name, isQuery, `{${members.join(",")}}`, subject);
    },
    isQuery,
  );
}

/** @param {string} machine */
const totals = (machine) =>
  view("stack", (signal, element) => {
    every(signal, 2000, async () => {
      /** @type {Record<string, CallTotals>} */
      const all = await send(calls.callTotals(machine), { signal, retries: 0 }).catch(() => ({}));
      const rows = Object.entries(all).map(([name, it]) => [
        h("code", "", name),
        ...[it.calls, it.refusals, it.traps, it.time_us / it.calls, it.fuel / it.calls].map((number) =>
          digits(number || 0),
        ),
      ]);
      patch(
        element,
        rows.length > 0 && [
          h("h3", "", "Calls on this node", h("span", "hint", " since it has loaded the machine")),
          table("Calls", ["Function", "#Calls", "#Refusals", "#Traps", "#Mean µs", "#Mean fuel"], rows),
        ],
      );
    });
    return null;
  });

/** @param {string} machine @param {Schema} schema */
function chooser(machine, schema) {
  /** @type {[string, string][]} */
  const options = [];
  for (const [name, query] of Object.entries(schema.queries)) options.push([name, `${name}: query${markOf(query)}`]);
  for (const [name, command] of Object.entries(schema.commands))
    options.push([name, `${name}: command${markOf(command)}`]);
  options.sort(([a], [b]) => Number(isOfOutbox(schema, a)) - Number(isOfOutbox(schema, b)));
  if (!options.length) return empty("This service has no commands or queries");
  const [value] = options.find(([name]) => name === chosen.get(machine)) ?? options[0];
  const form = h("div", "stack", formOf(machine, schema, value));
  /** @param {{ target: HTMLSelectElement }} event */
  const change = ({ target }) => {
    chosen.set(machine, target.value);
    fill(form, formOf(machine, schema, target.value));
  };
  return [
    h("div", { class: "measure", change }, input({ name: "function", label: "Command or query", options, value })),
    form,
    !forRoot() && totals(machine),
  ];
}

/** @param {string} machine */
export function functions(machine) {
  /** @param {AbortSignal} signal */
  const read = async (signal) => {
    const { commands, queries, types, outboxes } = await fetchSchema(machine, { signal });
    return /** @type {Schema} */ ({ commands, queries, types, outboxes });
  };
  return following(read, (schema) => chooser(machine, schema));
}
