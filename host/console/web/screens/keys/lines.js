// The format of `rkv export`: one object of JSON for each key.

import { field, fromText, toText } from "../../lib/bytes.js";

/**
 * `ttl` is null for a key whose lease has an unknown end.
 * @typedef {{ key: Bytes, value: Bytes, ttl?: number | null }} Line
 */

/** Those that mean nothing in another cluster are read and ignored. */
const FIELDS = ["key", "key_base64", "value", "value_base64", "ttl", "lease", "revision", "create_revision", "version"];

/** @param {Entry} entry @param {number | undefined} ttl */
export function lineOf({ key, value, revision, created, version, lease }, ttl) {
  return `${JSON.stringify({ ...field("key", key), ...field("value", value), revision, create_revision: created, version, lease, ttl })}\n`;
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

/** @param {string} text @returns {Line[]} */
function parseLine(text) {
  const object = JSON.parse(text);
  // The last line of the same list by curl.
  if (object?.complete === true) return [];
  const unknown = Object.keys(object ?? {}).find((name) => !FIELDS.includes(name));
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
  bytes.split("\n").forEach((raw, at) => {
    try {
      // `trim` also removes a byte-order mark.
      const text = toText(raw)?.trim();
      if (text === undefined) throw new Error("it is not UTF-8");
      for (const line of text ? parseLine(text) : []) all.set(line.key, line);
    } catch (error) {
      throw new Error(
        `Nothing was imported. Line ${at + 1}: ${error instanceof SyntaxError ? "it is not one value of JSON" : Object(error).message}.`,
      );
    }
  });
  return [...all.values()];
}
