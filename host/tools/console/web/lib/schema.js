// The types of a service with tables, and its JSON. Numbers stay text: JavaScript would round the large ones.

import { request } from "./api.js";
import * as calls from "./calls.js";
import { jsonText, parseJson } from "./exact.js";

/** @param {{ protocols: string[] } | null} active */
export const hasTables = (active) => Boolean(active?.protocols.includes("rkv:tables@1"));

/** @param {Type} type */
const isNull = (type) => type.enum?.length === 1 && type.enum[0] === null;

/**
 * The type behind references and `Option`.
 * @param {Schema} schema @param {Type} type
 */
export function resolved(schema, type) {
  let inner = type;
  // A module may have written a circle.
  for (let depth = 0; depth < 16; depth++) {
    const some = inner.anyOf?.length === 2 && isNull(inner.anyOf[1]) ? inner.anyOf[0] : undefined;
    const next = inner.$ref ? schema.types[inner.$ref.split("/").pop() ?? ""] : (inner.allOf?.[0] ?? some);
    if (!next) break;
    inner = next;
  }
  return inner;
}

/**
 * The properties of an object. The required ones come first, in the order of their author.
 * @param {Schema} schema @param {Type} type @returns {[name: string, type: Type, isRequired: boolean][]}
 */
export function fieldsOf(schema, type) {
  const { properties = {}, required = [] } = resolved(schema, type);
  const names = new Set([...required, ...Object.keys(properties)]);
  return [...names].map((name) => [name, properties[name] ?? {}, required.includes(name)]);
}

/**
 * All values of a boolean, or of an enum without fields.
 * @param {Type} type
 */
export function choicesOf(type) {
  if (type.type === "boolean") return [false, true];
  const variants = type.oneOf ?? [type];
  return variants.every((it) => it.enum) ? variants.flatMap((it) => it.enum) : null;
}

/**
 * Indented JSON with the shape of a type, for the user to fill in.
 * @param {Schema} schema @param {Type} type
 * @param {boolean} emptiesPartials Leaves an object without required fields empty, since each of its fields would be a change.
 */
export function sampleOf(schema, type, emptiesPartials = false) {
  /** @param {Type} declared @param {number} depth @returns {unknown} */
  const sample = (declared, depth) => {
    if (declared.default !== undefined) return declared.default;
    // A type may contain itself.
    if (depth > 4 || (depth > 0 && (declared.nullable || declared.anyOf?.some(isNull)))) return null;
    const inner = resolved(schema, declared);
    if (inner.enum) return inner.enum[0];
    if (inner.oneOf?.length) return sample(inner.oneOf[0], depth + 1);
    if (inner.type === "array") return inner.items ? [sample(inner.items, depth + 1)] : [];
    if (inner.type === "object" && emptiesPartials && !inner.required?.length) return {};
    if (inner.type === "object")
      return Object.fromEntries(fieldsOf(schema, inner).map(([name, it]) => [name, sample(it, depth + 1)]));
    return { string: "", integer: 0, number: 0, boolean: false }[inner.type ?? ""] ?? null;
  };
  return jsonText(sample(type, 0), 2);
}

/**
 * The members of a JSON object or array as they are written. Those of an object are name and value in turns.
 * @param {string} json
 */
export function membersOf(json) {
  const members = [];
  let [depth, start] = [0, 0];
  for (const { 0: token, index = 0 } of json.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{},:]/g)) {
    if (depth === 1 && "]},:".includes(token)) members.push(json.slice(start, index).trim());
    if (token === "[" || token === "{") depth++;
    if (token === "]" || token === "}") depth--;
    else if (depth === 1 && token[0] !== '"') start = index + 1;
  }
  return members.filter(Boolean);
}

/** @param {string} json */
export function objectOf(json) {
  const members = membersOf(json);
  return new Map(members.flatMap((it, at) => (at % 2 ? [] : [[String(JSON.parse(it)), members[at + 1]]])));
}

/** @param {string} machine @param {import("./api.js").Options} options @returns {Promise<Schema>} */
export async function fetchSchema(machine, options) {
  const text = await request(calls.schema(machine), (response) => response.text(), options);
  const [schema, members] = [parseJson(text), objectOf(text)];
  /** @param {{ key: unknown }[]} rows @param {string} json */
  const keepKeys = (rows, json = "") =>
    membersOf(json).forEach((it, at) => {
      rows[at].key &&= objectOf(it).get("key");
    });
  keepKeys(schema.set_aside, members.get("set_aside"));
  keepKeys(schema.retries.next, objectOf(members.get("retries") ?? "").get("next"));
  return schema;
}
