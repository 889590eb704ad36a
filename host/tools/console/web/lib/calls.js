// Every request of the console, each with the `rkv` command that does the same.

import { field, fromText, randomId, toPlain } from "./bytes.js";
import { call, flagIf, patient } from "./call.js";

export * from "./access-calls.js";
export * from "./rule-calls.js";

/** @param {boolean} isStale */
const consistency = (isStale) => (isStale ? "stale" : undefined);

// The cluster

export const stats = () => call("GET", ["stats"]);
export const clusterStats = () => ({
  ...call("GET", ["stats"], { scope: "cluster" }, ["status", "--checks"]),
  seconds: 4,
});
/** @param {number} [node] */
export const activity = (node) => ({ ...call("GET", ["activity"], { node }, ["top"]), seconds: 4 });
export const readiness = () => ({ ...call("GET", ["readyz"]), seconds: 4 });
export const members = () => ({ ...call("GET", ["servers"]), seconds: 4 });
/** @param {number} id */
export const transferLeadership = (id) => call("POST", ["leader"], { id }, ["leader"], String(id));
export const invite = () => call("POST", ["invitations"], {}, ["node", "invite"]);
export const authority = () => call("GET", ["ca.crt"]);
/** @param {Member} node */
export const removeNode = ({ id, addr }) =>
  call("DELETE", ["nodes", String(id)], { addr }, ["node", "rm", "--yes"], String(id));
/** @param {boolean} isStale @returns {Call} */
export const backup = (isStale) => ({
  ...call("GET", ["backup"], { consistency: consistency(isStale) }),
  rkv: isStale ? undefined : { words: ["backup", "backup.rkv"], saves: true },
  saveAs: "backup.rkv",
  seconds: 900,
});

// Keys. They never go into a path, where `..` would be resolved.

/** @param {object} transaction @param {string[]} [words] @param {(string | null)[]} args @returns {Call} */
const txn = (transaction, words, ...args) => ({
  ...call("POST", ["txn"], {}, words, ...args),
  body: fromText(JSON.stringify(transaction)),
  once: randomId(),
});

/** @param {Bytes} prefix @param {Query} paging @param {boolean} isStale */
export const folder = (prefix, paging, isStale) =>
  call(
    "GET",
    ["keys"],
    { prefix, delimiter: "/", ...paging, consistency: consistency(isStale) },
    ["ls", "--folders"],
    toPlain(prefix),
  );
/** @param {Bytes} prefix @param {Bytes} text @param {string} within @param {Query} paging @param {boolean} isStale */
export const search = (prefix, text, within, paging, isStale) =>
  call(
    "GET",
    ["keys"],
    { prefix, search: text, in: within, ...paging, consistency: consistency(isStale) },
    ["find", "--in", within],
    toPlain(text),
    ...(prefix ? [toPlain(prefix)] : []),
  );
/** @param {Bytes} prefix @param {boolean} isStale */
export const count = (prefix, isStale = false) =>
  call("GET", ["keys"], { prefix, count: true, consistency: consistency(isStale) });
/** @param {Bytes} prefix @param {Query} paging @param {boolean} isStale */
export const page = (prefix, paging, isStale) =>
  call("GET", ["keys"], { prefix, values: true, ...paging, consistency: consistency(isStale) });
/** @param {Bytes} prefix @param {number} after */
export const watch = (prefix, after) => call("GET", ["keys"], { prefix, watch: true, values: false, after });
/** @param {Bytes} key @param {boolean} isStale @param {number} [preview] */
export const read = (key, isStale, preview) =>
  call("GET", ["keys"], { key, values: true, preview, consistency: consistency(isStale) }, ["get"], toPlain(key));
/** @param {Bytes} key @param {Query} paging @param {boolean} isStale */
export const history = (key, paging, isStale) =>
  call("GET", ["history", "changes"], { key, ...paging, consistency: consistency(isStale) }, ["history"], toPlain(key));

/** @param {Bytes} key @param {string} value */
export const put = (key, value) =>
  txn({ then: [{ put: { ...field("key", key), value } }] }, ["put"], toPlain(key), value);

/**
 * Sets a key if it is still `base`, or still missing. Otherwise the answer has what it is.
 * @param {Bytes} key @param {Bytes} value @param {Entry | null} base
 * @param {{ ttl?: string, lease?: string }} lifetime For a key that has no lease.
 */
export function save(key, value, base, { ttl, lease } = {}) {
  const name = field("key", key);
  const write = {
    ...name,
    ...field("value", value),
    keep_lease: base?.lease ? true : undefined,
    ttl: ttl || undefined,
    lease,
  };
  const flags = [
    ...(base ? ["--if-revision", String(base.revision)] : ["--if-absent"]),
    ...flagIf("--keep-lease", base?.lease),
    ...(ttl ? ["--ttl", ttl] : []),
    ...(lease ? [`--lease=${lease}`] : []),
  ];
  const transaction = {
    if: [{ ...name, revision: base?.revision ?? 0 }],
    then: [{ put: write }],
    else: [{ get: name }],
  };
  // For `rkv put`, the value `-` means standard input.
  return txn(transaction, ["put", ...flags], toPlain(key), value === "-" ? null : toPlain(value));
}

/** @typedef {{ key: Bytes, value: Bytes, lease?: string, ttl?: number | null }} Write */

/** @param {Write} write */
const putOf = ({ key, value, lease, ttl }) => ({ put: { ...field("key", key), ...field("value", value), lease, ttl } });

/** @param {Write[]} writes */
export const putAll = (writes) => txn({ then: writes.map(putOf) });

/**
 * Each result tells whether its key was missing.
 * @param {Write[]} writes
 */
export const createMissing = (writes) =>
  txn({
    then: writes.map((write) => ({
      txn: { if: [{ ...field("key", write.key), exists: false }], then: [putOf(write)] },
    })),
  });

/**
 * Deletes a key if it has not changed.
 * @param {Entry} entry
 */
export const remove = ({ key, revision }) =>
  txn({ if: [{ ...field("key", key), revision }], then: [{ delete: field("key", key) }] });
/** @param {Bytes} prefix */
export function removePrefix(prefix) {
  const text = toPlain(prefix);
  return txn(
    { then: [{ delete: field("prefix", prefix) }] },
    text === null ? undefined : ["del", "--yes", `--prefix=${text}`],
  );
}
/** @param {Bytes} prefix @param {boolean} isStale @returns {Call} */
export const exportPrefix = (prefix, isStale) => ({
  ...call(
    "GET",
    ["keys"],
    { prefix, values: true, consistency: consistency(isStale) },
    isStale ? undefined : ["export"],
    toPlain(prefix),
  ),
  accept: "application/x-ndjson",
  saveAs: "keys.ndjson",
});
/** @param {string} file @param {boolean} replaces @returns {Call} */
export const importFile = (file, replaces) => ({
  ...call("POST", ["txn"], {}, ["import", ...flagIf("--missing-only", !replaces)], `./${file}`),
  isSeries: true,
});
/** @param {string} from @param {string} to @returns {Call} */
export const copyPrefix = (from, to) => ({ ...call("POST", ["txn"], {}, ["cp"], from, to), isSeries: true });

/** @param {string} [after] */
export const leases = (after) => call("GET", ["leases"], { details: true, after }, ["lease", "ls", "--details"]);
/** @param {string} ttl */
export const grantLease = (ttl) => call("POST", ["leases"], { ttl }, ["lease", "new"], ttl);
/** @param {string} id */
export const lease = (id) => call("GET", ["leases", id], {}, ["lease", "show"], id);
/** @param {string} id */
export const renewLease = (id) => call("PUT", ["leases", id], {}, ["lease", "renew"], id);
/** @param {string} id */
export const endLease = (id) => ({ ...call("DELETE", ["leases", id], {}, ["lease", "end"], id), once: randomId() });

// State machines

/** @param {string} machine */
export const overview = (machine) => call("GET", ["machines", machine]);
/** @param {string} machine @param {Bytes} prefix @param {Bytes | undefined} after */
export const pairs = (machine, prefix, after) =>
  call(
    "GET",
    ["machines", machine, "state"],
    { prefix, after, limit: 50, preview: 200 },
    ["machine", "state", "--limit", "50"],
    machine,
    toPlain(prefix),
  );
export const modules = () => call("GET", ["fsm", "modules"], {}, ["module", "ls"]);
/** @param {File} file */
export const upload = (file) =>
  patient({ ...call("POST", ["fsm", "modules"], {}, ["module", "upload"], `./${file.name}`), body: file });
/** @param {string} module */
export const removeModule = (module) => call("DELETE", ["fsm", "modules", module], {}, ["module", "rm"], module);
/** @param {string} machine @param {string} module @param {Query} [query] */
export const dryRun = (machine, module, query) =>
  patient({
    ...call(
      "POST",
      ["machines", machine, "modules", module, "dry-run"],
      query,
      ["machine", "dry-run"],
      machine,
      module,
    ),
    isRead: true,
  });
/** @param {string} machine */
export const previousPlan = (machine) => patient(call("GET", ["machines", machine, "previous"]));

// An activation and a rollback are shown as `rkv api`, because the subcommands cannot name the module that they expect.

/** @param {string} machine @param {string} module @param {string | undefined} expect @param {Values} values */
export function activate(machine, module, expect, { start, confirm }) {
  const query = {
    module,
    expect,
    state: start === "reset" ? start : undefined,
    from: start === "snapshot" ? start : undefined,
    confirm: confirm ? true : undefined,
  };
  return patient(call("POST", ["machines", machine, "activate"], query));
}

/** @param {string} machine @param {string} expect @param {Values} values */
export function rollBack(machine, expect, { state, confirm }) {
  const query = { expect, state: state === "previous" ? state : undefined, confirm: confirm ? true : undefined };
  return patient(call("POST", ["machines", machine, "rollback"], query));
}

/** @param {Values} values */
export const addMachine = ({ name, module, memory, confirm }) =>
  patient(
    call(
      "PUT",
      ["machines", name],
      { module, memory_mb: fromText(memory) || undefined, confirm: confirm ? true : undefined },
      ["machine", "add", ...(memory ? ["--memory-mb", memory] : []), ...flagIf("--yes", confirm)],
      name,
      module,
    ),
  );
/** @param {string} machine */
export const removeMachine = (machine) =>
  call("DELETE", ["machines", machine], {}, ["machine", "rm", "--yes"], machine);

export const keptStates = () => call("GET", ["kept"], {}, ["kept", "ls"]);
/** @param {KeptState} state */
export const restoreKept = ({ id }) =>
  patient(call("POST", ["kept", String(id), "restore"], {}, ["kept", "restore", "--yes"], String(id)));
/** @param {KeptState} state */
export const removeKept = ({ id }) => call("DELETE", ["kept", String(id)], {}, ["kept", "rm", "--yes"], String(id));
/** @param {KeptState} state @param {"keys" | "export"} content @returns {Call} */
export const exportKept = ({ id, machine }, content) => ({
  ...call("GET", ["kept", String(id), content], {}, ["kept", "export"], String(id)),
  saveAs: `${machine}-kept-${id}.ndjson`,
  seconds: 900,
});

/**
 * The words of `rkv machine VERB --raw`, or none if the body is not plain text.
 * @param {string} verb @param {Bytes} body
 */
function raw(verb, body) {
  const text = toPlain(body);
  return text === null ? undefined : ["machine", verb, `--raw=${text}`];
}
/** @param {string} machine @param {Bytes} body @returns {Call} */
export const command = (machine, body) => ({
  ...call("POST", ["machines", machine, "apply"], {}, raw("call", body), machine),
  body,
  once: randomId(),
});
/** @param {string} machine @param {Bytes} body @returns {Call} */
export const query = (machine, body) => ({
  ...call("POST", ["machines", machine, "query"], {}, raw("query", body), machine),
  body,
  isRead: true,
});
/** @param {string} machine */
export const schema = (machine) => call("GET", ["machines", machine, "schema"], {}, ["machine", "describe"], machine);
/**
 * @param {string} machine @param {string} name @param {boolean} isQuery @param {string} json
 * @param {string} [subject] The end user for whom the user acts.
 * @returns {Call}
 */
export const run = (machine, name, isQuery, json, subject) => ({
  ...call(
    "POST",
    ["machines", machine, isQuery ? "queries" : "commands", name],
    {},
    ["machine", "call", ...flagIf(`--as=${subject}`, subject)],
    machine,
    name,
    json,
  ),
  subject,
  body: fromText(json),
  ...(isQuery ? { isRead: true } : { once: randomId() }),
});
/** @param {string} machine */
export const changes = (machine) => call("GET", ["machines", machine, "changes"]);
/** @param {Table} table @param {RowSelection} selection @param {Query} more @param {string[]} flags */
function listing({ machine, name }, { where = [], index = "", prefix = "", after = "" }, more, flags) {
  /** @param {string} text */
  const given = (text) => fromText(text) || undefined;
  const words = [...(index ? ["--index", index] : []), ...where.flatMap((it) => ["--where", it]), ...flags];
  return call(
    "GET",
    ["machines", machine, "tables", name],
    { where: where.map(fromText), index: given(index), prefix: given(prefix), after: given(after), ...more },
    ["machine", "rows", ...words],
    ...[machine, name, prefix].filter(Boolean),
  );
}
/** @param {Table} table @param {RowSelection} selection @param {number} [limit] */
export const rows = (table, selection, limit) => listing(table, selection, { limit }, []);
/** @param {Table} table @param {string} key */
export const taggedRow = (table, key) => listing(table, { prefix: key }, { limit: 1, tags: true }, ["--tags"]);
/** @param {Table} table @param {RowSelection} selection */
export const countRows = (table, selection) => listing(table, selection, { count: true }, ["--count"]);
/** @param {Table} table @param {RowSelection} selection @returns {Call} */
export const exportMatching = (table, selection) => ({
  ...rows(table, selection),
  saveAs: `${table.machine}-${table.name}-matching.ndjson`,
  isSeries: true,
});
/** @param {string} machine @param {string} [table] @returns {Call} */
export const exportTables = (machine, table) => ({
  ...call(
    "GET",
    ["machines", machine, "export"],
    { table: table && fromText(table) },
    ["machine", "export", ...(table ? ["--table", table] : [])],
    machine,
  ),
  saveAs: `${machine}${table ? `-${table}` : ""}.ndjson`,
  seconds: 900,
});
/**
 * Only for its `rkv` line: the node does not write CSV.
 * @param {Table} table @returns {Call}
 */
export const exportCsv = ({ machine, name }) => ({
  ...exportTables(machine, name),
  rkv: { words: ["machine", "export", "--table", name, "--format", "csv"], args: [machine] },
  saveAs: `${machine}-${name}.csv`,
});
/** @param {Table} table @param {string} json @returns {Call} */
export const putRow = ({ machine, name }, json) => ({
  ...call("PUT", ["machines", machine, "tables", name], {}, ["machine", "put"], machine, name, json),
  body: fromText(json),
  once: randomId(),
});
/** @param {Table} table @param {string} key @param {string} tag @returns {Call} */
export const deleteRow = ({ machine, name }, key, tag) => ({
  ...call(
    "DELETE",
    ["machines", machine, "tables", name],
    { key: fromText(key), tag },
    ["machine", "delete", "--tag", tag],
    machine,
    name,
    key,
  ),
  once: randomId(),
});
/** @param {string} machine */
export const retry = (machine) => call("POST", ["machines", machine, "retry"], {}, ["machine", "retry"], machine);
/** @param {string} machine */
export const callTotals = (machine) => call("GET", ["machines", machine, "stats"], {}, ["machine", "stats"], machine);
/** @param {string} machine @param {string} [after] */
export const events = (machine, after) =>
  call("GET", ["machines", machine, "events"], { after }, ["machine", "events"], machine);
/** @param {string} machine @param {number} node @param {number} [after] */
export const log = (machine, node, after) =>
  call("GET", ["machines", machine, "log"], { node, after }, ["machine", "logs", "--node", String(node)], machine);
/** @param {string} machine @param {number} [node] */
export const failures = (machine, node) =>
  call("GET", ["machines", machine, "failures"], { node }, ["machine", "failures"], machine);
/** @param {string} machine @param {number} node @param {RecordedCall} recorded */
export function replay(machine, node, { index, query }) {
  const [name, number] = query === undefined ? ["index", index] : ["query", query];
  const words = ["machine", "replay", `--${name}`, String(number), "--node", String(node)];
  return patient({
    ...call("POST", ["machines", machine, "replay"], { [name]: number, node }, words, machine),
    isRead: true,
  });
}
