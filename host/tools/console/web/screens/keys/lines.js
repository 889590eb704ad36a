// The format of `rkv export`: one object of JSON for each key.

import { field, fromText, toText } from "../../lib/bytes.js";

/**
 * `ttl` is null for a key whose lease has an unknown end.
 * @typedef {{ key: Bytes, value: Bytes, ttl?: number | null }} Line
 */

const FIELDS = ["key", "key_base64", "value", "value_base64", "ttl", "lease", "first", "last"];

/** They mean nothing in another cluster. */
const IGNORED = ["revision", "create_revision", "version"];

/** An empty file would look like an export that has failed. */
export const NO_KEYS = '{"complete":true}\n';

const CUT_OFF =
  "the export that begins here is cut off, because no line has the field last. If you have filtered its lines, remove the field first";

/** @param {Entry} entry @param {{ ttl?: number, first?: true, last?: true }} [more] */
export function lineOf({ key, value, revision, created, version, lease }, more) {
  const both = { ...field("key", key), ...field("value", value) };
  return `${JSON.stringify({ ...both, revision, create_revision: created, version, lease, ...more })}\n`;
}

/** @param {Record<string, unknown>} object @param {string} name */
function bytesIn(object, name) {
  const [text, base64] = [object[name], object[`${name}_base64`]];
  if (typeof text === "string" && base64 === undefined && !/\p{Surrogate}/u.test(text)) return fromText(text);
  if (
    typeof base64 === "string" &&
    text === undefined &&
    /^[A-Za-z\d+/]*={0,2}$/.test(base64) &&
    base64.length % 4 === 0
  )
    return atob(base64);
  throw new Error(`it needs either ${name} with text, or ${name}_base64`);
}

/** @param {any} object @returns {Line[]} */
function parseLine(object) {
  // The last line of the same list by curl.
  if (object?.complete === true) return [];
  const unknown = Object.keys(object ?? {}).find((name) => !FIELDS.includes(name) && !IGNORED.includes(name));
  if (unknown || !object)
    throw new Error("it is no key of rkv export. The command rkv import also reads the exports of etcd and Consul");
  const [key, value] = [bytesIn(object, "key"), bytesIn(object, "value")];
  if (!key) throw new Error("the key is empty");
  if (object.ttl !== undefined && !(Number.isSafeInteger(object.ttl) && object.ttl > 0))
    throw new Error("ttl is a number of seconds, from 1 on");
  return [{ key, value, ttl: object.ttl ?? (Number(object.lease ?? 0) ? null : undefined) }];
}

/**
 * Reads a whole file, or fails with the line. Of two lines for one key the later counts.
 * @param {Bytes} bytes
 */
export function parseLines(bytes) {
  /** @type {Map<Bytes, Line>} */
  const all = new Map();
  const refusal = (/** @type {number} */ number, /** @type {string} */ reason) =>
    new Error(`Nothing was imported. Line ${number}: ${reason}.`);
  let [openAt, isEmpty] = [0, true];
  for (const [at, raw] of bytes.split("\n").entries()) {
    // `trim` also removes a byte-order mark.
    const text = toText(raw)?.trim();
    if (text === "") continue;
    try {
      if (text === undefined) throw new Error("it is not UTF-8");
      const object = JSON.parse(text);
      for (const line of parseLine(object)) all.set(line.key, line);
      if (object.first && openAt) break;
      [openAt, isEmpty] = [object.last ? 0 : object.first ? at + 1 : openAt, false];
    } catch (error) {
      throw refusal(at + 1, error instanceof SyntaxError ? "it is not one value of JSON" : Object(error).message);
    }
  }
  if (openAt) throw refusal(openAt, CUT_OFF);
  if (isEmpty) throw refusal(1, "the file is empty, so its export has probably failed");
  return [...all.values()];
}
