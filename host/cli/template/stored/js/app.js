// A stored machine in which owners claim names for some time.
//
// The host keeps the pairs, and undoes the writes of a call that is refused or throws. Keep nothing in global variables.
// jco reads only this file. To import others, bundle them into app.js first.
//
//   claim/NAME        the owner and the end of a claim, as JSON
//   owner/OWNER/NAME  the index by owner
//   ends/TIME/NAME    the index by end, for the timer
import * as state from "rkv:stored/state@0.1.0";

/** @typedef {{ steadyMs: bigint }} Context */
/** @typedef {{ owner: string, ends_ms: number }} Claim */

const NAME = "claims";
const MALFORMED = 1;
const TAKEN = 10;
const MAX_SECONDS = 365 * 24 * 3600;
const ENDED_PER_WAKE = 100;

/** @param {unknown} value */
const isWord = (value) => typeof value === "string" && /^[\w.-]{1,100}$/.test(value);

/**
 * @param {string} name
 * @returns {Claim | null}
 */
const find = (name) => JSON.parse(get(`claim/${name}`) ?? "null");

/**
 * @param {string} name
 * @param {Claim} row
 */
const indexKeys = (name, row) => [`owner/${row.owner}/${name}`, `ends/${String(row.ends_ms).padStart(20, "0")}/${name}`];

/**
 * @param {string} name
 * @param {Claim} row
 */
function claim(name, row) {
  const old = find(name);
  if (old && old.owner !== row.owner) throw new Refusal(TAKEN, `${name} belongs to ${old.owner}`);
  release(name);
  set(`claim/${name}`, JSON.stringify(row));
  for (const key of indexKeys(name, row)) set(key, "");
}

/** @param {string} name */
function release(name) {
  const old = find(name);
  for (const key of old ? [`claim/${name}`, ...indexKeys(name, old)] : []) remove(key);
}

function nextEnd() {
  const [time, name] = keysBelow("ends/", 1).next().value?.split("/") ?? [];
  return name === undefined ? undefined : { ms: Number(time), name };
}

/** @param {Uint8Array} command */
function parse(command) {
  try {
    return JSON.parse(decode(command)) ?? {};
  } catch {
    return {};
  }
}

/**
 * Runs when this module takes over the pairs. Convert them here if their format has changed.
 * @param {Context} _now
 * @param {{ name: string } | undefined} before
 */
function adopt(_now, before) {
  if (before && before.name !== NAME) throw new Refusal(MALFORMED, `these are the pairs of ${before.name}`);
}

/**
 * @param {Context} now
 * @param {Uint8Array} command
 */
function apply(now, command) {
  const { op, name, owner, seconds } = parse(command);
  const isTime = Number.isInteger(seconds) && seconds > 0 && seconds <= MAX_SECONDS;
  if (op === "claim" && isWord(name) && isWord(owner) && isTime) {
    claim(name, { owner, ends_ms: Number(now.steadyMs) + seconds * 1000 });
  } else if (op === "release" && isWord(name)) {
    release(name);
  } else {
    throw new Refusal(MALFORMED, "expected claim with name, owner and seconds, or release with name");
  }
  wakeAt(nextEnd()?.ms);
  return { response: encode(JSON.stringify({ name, owner })), events: [] };
}

/**
 * Runs at the time of `wakeAt`. Other calls wait meanwhile, so it ends a bounded number of claims.
 * @param {Context} now
 */
function wake(now) {
  const events = [];
  let end = nextEnd();
  for (; end && end.ms <= now.steadyMs && events.length < ENDED_PER_WAKE; end = nextEnd()) {
    release(end.name);
    events.push({ key: encode(end.name), data: encode("ended") });
  }
  wakeAt(end?.ms);
  return events;
}

/**
 * Lists the names of the owner in the request.
 * @param {Context} _now
 * @param {Uint8Array} request
 */
function query(_now, request) {
  const owner = decode(request);
  if (!isWord(owner)) throw new Refusal(MALFORMED, "expected the name of an owner");
  return encode(JSON.stringify([...keysBelow(`owner/${owner}/`, 100)]));
}

// The functions of the host with texts instead of bytes, and the handling of errors.

/** @param {string} text */
const encode = (text) => new TextEncoder().encode(text);

/** @param {Uint8Array} bytes */
const decode = (bytes) => new TextDecoder().decode(bytes);

/** @param {string} key */
function get(key) {
  const value = state.get(encode(key));
  return value === undefined ? undefined : decode(value);
}

/**
 * @param {string} key
 * @param {string} value
 */
const set = (key, value) => state.set(encode(key), encode(value));

/** @param {string} key */
const remove = (key) => state.delete(encode(key));

/** @param {number | undefined} steadyMs */
const wakeAt = (steadyMs) => state.wakeAt(steadyMs === undefined ? undefined : BigInt(steadyMs));

/**
 * The rest of each key that begins with the prefix, in order.
 * @param {string} prefix
 * @param {number} pageSize
 */
function* keysBelow(prefix, pageSize) {
  const span = { start: encode(prefix), end: Uint8Array.of(...encode(prefix), 0xff) };
  for (let more = true; more; ) {
    const page = state.scan(span, false, pageSize, 1 << 20);
    for (const [key] of page.pairs) {
      yield decode(key).slice(prefix.length);
      span.start = Uint8Array.of(...key, 0);
    }
    more = page.more;
  }
}

/** Throw this to refuse a call. */
class Refusal {
  /**
   * @param {number} code
   * @param {string} message
   */
  constructor(code, message) {
    this.code = code;
    this.message = message;
  }
}

/**
 * Makes a trap of any exception but a refusal, so that `rkv machine failures` shows it. jco would make a refusal of it.
 * @template {unknown[]} Arguments
 * @template Result
 * @param {(...values: Arguments) => Result} run
 * @returns {(...values: Arguments) => Result}
 */
function trapping(run) {
  return (...values) => {
    try {
      return run(...values);
    } catch (error) {
      if (error instanceof Refusal) throw error;
      const frames = error instanceof Error ? (error.stack ?? "").trim().split("\n") : [];
      console.error([String(error), ...frames].join("\n  at "));
      return trap();
    }
  };
}

/** @returns {never} */
function trap() {
  throw null;
}

export const machine = {
  describe: () => ({ name: NAME, version: "1.0.0", schema: 1, readsSchemas: [1], protocols: [] }),
  adopt: trapping(adopt),
  apply: trapping(apply),
  wake: trapping(wake),
  query: trapping(query),
};
