// A map of texts, with the commands `set` and `delete`.
let map = new Map();

const encode = (text) => new TextEncoder().encode(text);
const decode = (bytes) => new TextDecoder().decode(bytes);
const isText = (value) => typeof value === "string" && value.isWellFormed();
const ok = (text) => ({ tag: "ok", val: encode(text) });
const err = (code, message) => ({ tag: "err", val: { code, message } });

function parse(bytes) {
  try {
    return JSON.parse(decode(bytes));
  } catch {
    return null;
  }
}

function run(command) {
  const { op, key, value } = parse(command) ?? {};
  if (op === "set" && isText(key) && isText(value)) map.set(key, value);
  else if (op === "delete" && isText(key)) map.delete(key);
  else return err(1, "expected set or delete");
  return ok("ok");
}

class Snapshot {
  rest = encode(JSON.stringify(Object.fromEntries([...map].sort(([a], [b]) => (a < b ? -1 : 1)))));
  read(maxBytes) {
    const chunk = this.rest.slice(0, maxBytes || 1);
    this.rest = this.rest.subarray(chunk.length);
    return chunk;
  }
}

class Restore {
  bytes = [];
  write(chunk) {
    for (const byte of chunk) this.bytes.push(byte);
  }
  static finish({ bytes }) {
    const saved = parse(Uint8Array.from(bytes));
    if (!saved) throw { code: 4, message: "not a snapshot of a map" };
    map = new Map(Object.entries(saved));
  }
}

export const stateMachine = {
  describe: () => ({ name: "map", version: "js", schema: 1, readsSchemas: [1], protocols: [] }),
  apply: (batch) => ({ outcomes: batch.map(({ command }) => ({ response: run(command), events: [] })) }),
  query: (_now, keys) => keys.map(decode).map((key) => (map.has(key) ? ok(map.get(key)) : err(10, "no such key"))),
  Snapshot,
  Restore,
};
