// The answers of the API as far as the console reads them, and the console's own shared types.

/** A string with one character from 0 to 255 for each byte. It sorts as keys do. */
type Bytes = string;

/** Bytes in JSON: `name` if they are UTF-8, else `name_base64`. */
type Named = { key?: string; key_base64?: string };

type Item = Named & {
  value?: string;
  value_base64?: string;
  size?: number;
  revision: number;
  create_revision: number;
  version: number;
  lease?: string;
};

type Entry = {
  key: Bytes;
  value: Bytes;
  size: number;
  revision: number;
  created: number;
  version: number;
  lease?: string;
};

type Page = { revision: number; items: Item[]; more: boolean; folders?: Named[]; cursor?: Named; scanned?: number };

type Changes = { oldest_revision: number; changes: (Item & { type: "put" | "delete" })[]; more: boolean };

type TxnDone = {
  succeeded: boolean;
  revision: number;
  results: { succeeded?: boolean; deleted?: number; items?: Item[] }[];
};

type Permission = Named & { access: string; range_end?: string; range_end_base64?: string };

type Me = {
  user: string | null;
  root: boolean;
  roles: string[];
  rights: string[];
  machines: string[];
  /** The machines whose outboxes it may use. */
  outboxes?: string[];
  /** Single commands and queries, as `machine/name`. */
  commands?: string[];
  /** The prefix for each machine in which it may act for end users. */
  acts?: Record<string, string>;
  /** The prefixes below which it may have rules. */
  rule_prefixes?: string[];
  /** The machines that it may deploy. */
  deploys?: string[];
  keys: Permission[];
};

type Role = {
  name: string;
  keys: { access: string; key: string; range_end: string }[];
  rights: string[];
  machines: string[];
  outboxes?: string[];
  /** Single commands and queries, as `machine/name`. */
  commands?: string[];
  /** The prefix for each machine in which it may act for end users. */
  acts?: Record<string, string>;
  /** The prefixes below which it may have rules. */
  rule_prefixes?: string[];
  /** The machines that it may deploy. */
  deploys?: string[];
};

type Issuer = {
  name: string;
  issuer: string;
  audiences: string[];
  subject_claim: string;
  jwks_url: string | null;
  machines: string[];
  claims: string[];
  discovery: boolean;
  keys: { kid: string; alg: string }[];
};

type Member = { id: number; addr: string; http_addr: string; role: string };

type Fsm = {
  name: string | null;
  version: string | null;
  memory_bytes: number;
  memory_limit_bytes: number;
  map?: { used_bytes: number; quota_bytes: number };
  loading: boolean;
  /** Whether only kept states are left of the machine. */
  removed?: boolean;
  quarantine: string | null;
  warnings: string[];
};

type Traffic = { count: number; errors: number; within_us: [number, number][] };

type Stats = {
  id: number;
  version: string;
  state: string;
  term: number;
  leader: number | null;
  time_ms: number;
  log_version: number;
  newest_log_version: number;
  committed_index: number | null;
  applied_index: number | null;
  voters: number[];
  fsm: Fsm;
  machines?: Record<string, Fsm>;
  warnings: string[];
  checks: Record<string, string | null>;
  snapshot_bytes: number | null;
  /** Null if the volume has hung since the start of the node. */
  resources: { resident_bytes: number; disk_bytes: number; disk_free_bytes: number } | null;
  /** Null until the HTTP server has started. */
  server: { requests: Traffic; warnings: string[] } | null;
};

type NodeStats = { id: number; stats: Stats | null };

type Busy = { name: string; calls_per_second: number; mostly?: string };

type Activity = {
  node: number;
  calls_per_second: number;
  median_us: number;
  p99_us: number;
  callers: Busy[];
  prefixes: Busy[];
  routes: Busy[];
  slow: { time_ms: number; elapsed_ms: number; caller: string; route: string; key: string | null; status: number }[];
};

type ModuleName = { id: string; name: string; version: string };

type RecordedCall = {
  index: number;
  /** The number of a query on its node. */
  query?: number;
  time_ms: number;
  caller: string | null;
  input: string;
  fuel: number;
};

type FailureGroup = {
  count: number;
  first_ms: number;
  function: string;
  module: ModuleName;
  error: string;
  stack: string[];
  /** Newest first, and never empty. */
  calls: RecordedCall[];
};

type Failures = { node: number; groups: FailureGroup[] };

type Replay = {
  call: RecordedCall;
  module: ModuleName;
  ending: "succeeded" | "refused" | "failed";
  result: string;
  stack: string[];
  log: string[];
  reads: { key: string; value: string | null }[];
  writes: { key: string; old: string | null; new: string | null }[];
  events: string[];
  more: boolean;
};

type Outage = { summary: string; steps: { text: string; command: string | null }[] };

type Settings = Record<string, string>;

type Rule = {
  name: string;
  prefix: string;
  /** It can read the keys with this prefix, and changing it needs the right for this prefix. */
  scope: string;
  module: string;
  ready?: string;
  settings: Settings;
  warn: boolean;
  state: "starting" | "active" | "failed";
  failure?: string;
  refusals: number;
  last_refusal?: string;
  pair_bytes: number;
  has_previous: boolean;
  since: number;
  time_ms: number;
  user?: string;
  message?: string;
};

type Violations = {
  checked: number;
  complete: boolean;
  count: number;
  keys: (Named & { message: string })[];
  failure?: string;
};

type RuleOutcome = { changed: boolean; rule: Rule | null; dry_run?: Violations };

type Activation = {
  module: string;
  since: number;
  time_ms?: number;
  user?: string;
  user_hidden?: boolean;
  message?: string;
  settings?: Settings;
  name: string;
  version: string;
  schema: number;
  protocols: string[];
  stored?: boolean;
  limits: { memory_bytes: number };
};

type KeptState = {
  id: number;
  machine: string;
  cause: string;
  protected: boolean;
  rollback_state: boolean;
  name: string;
  version: string;
  protocols: string[];
  bytes: number;
  time_ms: number | null;
  ends_ms: number | null;
};

type Switched = { module: string; changed: boolean; dropped_commands: number; kept?: KeptState; warnings?: string[] };

type Overview = {
  active: Activation | null;
  history: Activation[];
  previous: { module: string; bytes: number; commands_since: number; last_copy: boolean } | null;
  kept: KeptState[];
  nodes: { id: number; reachable: boolean; ready: string[]; compiling: string[]; failed: Record<string, string> }[];
};

/** What decides which views a state machine has. */
type Kind = { isStore: boolean; hasTables: boolean; isStored: boolean };

type Message = { id: number; time_ms: number; level: string; module: string; text: string };

type Module = {
  module: string;
  size: number;
  description: { name: string; version: string; protocols: string[] } | null;
};

type Remedy = { reason: string; actions: string[] };

type Outlook = {
  changes: string[];
  effects: { text: string; needs_confirmation: boolean }[];
  way_back: string[];
  warnings: string[];
  jobs: Job[];
};

type FunctionReport = {
  name: string;
  calls: number;
  differences: number;
  failures: number;
  example?: { call?: string; what: string; place?: string; old: string; new: string };
};

type DryRun = {
  accepted: boolean;
  reason: string | null;
  remedy?: Remedy;
  state_bytes: number;
  state_changed: boolean;
  /** The lines of the check for determinism. */
  check?: string;
  tables?: Outlook;
  elapsed_ms: number;
  /** The reasons not to activate the module. */
  stops: { kind: string; text: string }[];
  probes?: FunctionReport[];
  store?: {
    parts: { name: string; result: string; detail?: string }[];
    existing: { tried: number; refused: string[] };
    reason?: string;
    logged?: string;
  };
  way_back?: { works: boolean; reason?: string; commands: number };
  replay?: {
    commands: number;
    differences: number;
    failures: number;
    functions?: FunctionReport[];
    warnings?: string[];
    first: { index: number; what: string; old: string; new: string }[];
    state_differs: boolean;
    refusals_change_state: boolean;
    reason?: string;
  };
};

/** JSON Schema in the dialect of OpenAPI 3.0. */
type Type = {
  $ref?: string;
  type?: string;
  format?: string;
  description?: string;
  default?: unknown;
  nullable?: boolean;
  enum?: unknown[];
  items?: Type;
  properties?: Record<string, Type>;
  required?: string[];
  allOf?: Type[];
  anyOf?: Type[];
  oneOf?: Type[];
};

type Job = { kind: string; table: string; index: string | null; state: string; rows: number };

type Schema = {
  tables: Record<
    string,
    {
      row: Type;
      key: string[];
      stored?: string;
      indexes: Record<string, { fields: string[]; unique: boolean; timer: boolean; nulls?: boolean }>;
    }
  >;
  commands: Record<string, { doc: string; arguments: Type; allow?: "users" | "anyone" }>;
  queries: Schema["commands"];
  types: Record<string, Type>;
  jobs: Job[];
  /** `fetchSchema` keeps the keys of rows as JSON text, here and in `retries`. */
  set_aside: { table: string; timer: string; key: string | null; stopped: boolean }[];
  /** For each table, the fields of the key first. */
  columns: Record<string, Column[]>;
  retries: {
    count: number;
    next: { table: string; timer: string; key: string | null; attempts: number; message: string | null }[];
  };
  /** `merge` or `replace` while an import has begun and not ended. */
  import: string | null;
  outboxes?: Record<string, unknown>;
  /** The times are in RFC 3339. */
  schedules?: Record<string, { cron: string; last: string | null; next: string | null; failing: boolean }>;
  /** By the stored name of the outbox. */
  backlogs: Record<string, { messages: number; dead: number; oldest_ms: number | null }>;
  /** The two clocks at the last command. */
  steady_ms: number;
  time_ms: number;
};

type Column = { name: string; type: string; nullable: boolean; required: boolean };

type Table = Schema["tables"][string] & { machine: string; name: string; columns: Column[]; schema: Schema };

/** The JSON of each field, as the node has written it. */
type Row = Map<string, string>;

/** A write with the `tag` succeeds only if the row is still the same. */
type TaggedRow = { row: Row; tag: string };

/** `prefix` and `after` are JSON arrays, and `where` has conditions such as `show=1`. */
type RowSelection = { where?: string[]; index?: string; prefix?: string; after?: string };

type CallTotals = { calls: number; refusals: number; traps: number; time_us: number; fuel: number };

/** An array repeats its parameter. */
type Query = Record<string, Bytes | Bytes[] | number | boolean | undefined>;

/** A request, and how the same is done in a shell. */
type Call = {
  method: string;
  /** The parts of the path, as text. */
  path: string[];
  query?: Query;
  /** `Bytes`, a file, or a password, which commands take from a variable. */
  body?: Bytes | File | { password: string };
  accept?: string;
  /** The end user for whom the user acts. */
  subject?: string;
  /** The idempotency key, with which it can be repeated. */
  once?: string;
  /** The revision of users and roles that must still be the present one. */
  revision?: number;
  /** Set if it must not replace anything. */
  isCreation?: boolean;
  /** Whether an earlier attempt may have had an effect. */
  inDoubt?: boolean;
  /** For a POST that changes nothing. */
  isRead?: boolean;
  seconds?: number;
  /** The subcommand with its flags, its arguments, and whether it writes the file. Without it, `rkv api` is shown. */
  rkv?: { words: string[]; args?: (string | null)[]; saves?: boolean };
  /** The file that commands write the answer to, for the user alone. */
  saveAs?: string;
  /** Set if the page sends many requests, so that no curl line does the same. */
  isSeries?: boolean;
};

type Child = Node | string | number | false | null | undefined | Child[];

type Field = {
  name: string;
  label: string;
  /** A `line` looks like `text`, and keeps the line breaks of what is pasted. */
  type?: "text" | "line" | "password" | "textarea" | "checkbox";
  /** Whether line ends matter. */
  isData?: boolean;
  /** What stands between the items, if the text is a list. */
  separator?: string;
  /** Pairs of value and label. */
  options?: [string, string][];
  value?: string;
  hint?: Child;
  required?: boolean;
};

type Values = Record<string, string>;

type Tone = "good" | "warn" | "bad" | "plain";

type User = { name: string; roles: string[]; has_password: boolean };
