export interface Options {
  /** The URLs of the nodes, or of a proxy: `["http://127.0.0.1:10002"]`. */
  endpoints: readonly string[];
  /** A token of `rkv token add`. */
  token?: string;
  /** The name of the machine, if it differs from the one for which this file was written. */
  machine?: string;
  /** How long a call is repeated. The default is 30 s. A command stops after 50 s, while its key is still remembered. */
  timeoutMs?: number;
  /** How long one node may take before the next is asked. The default is 10 s. */
  attemptMs?: number;
  fetch?: typeof fetch;
}

export interface CommandOptions {
  /** A command runs once for each key. The default is a random key for each call. */
  idempotencyKey?: string;
}

export interface QueryOptions {
  /** A stale query needs no majority, and may miss recent commands. */
  consistency?: "linearizable" | "stale";
}

export interface LiveOptions {
  /** Ends the loop over the updates. */
  signal?: AbortSignal;
}

/** The result or the refusal of a live query. It reflects exactly the log entries up to `index`, which never decreases. */
export type Update<T> = { index: bigint } & (
  | { result: T; refusal?: undefined }
  | { refusal: Refusal; result?: undefined }
);

/** Continues on another node if its node fails. Throws as a query does if no node can continue it within `timeoutMs`. */
export type Updates<T> = AsyncGenerator<Update<T>, void>;

/** The service has refused the call, and nothing was changed. */
export class Refusal extends Error {
  override readonly name = "Refusal";
  /** The code of the service. Its own codes begin at 10. */
  readonly code: number;

  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

/** The command may have run, or may still run. Repeat it with this key within a minute of the first call, or read the state. */
export class OutcomeUnknown extends Error {
  override readonly name = "OutcomeUnknown";
  readonly idempotencyKey: string;

  constructor(idempotencyKey: string, reason: string) {
    super(`the outcome of the command is unknown: ${reason}`);
    this.idempotencyKey = idempotencyKey;
  }
}

/** The command has run, but the cluster no longer has its result. */
export class AlreadyApplied extends Error {
  override readonly name = "AlreadyApplied";
}

/** This call has changed nothing. That says nothing about a call of another client with the same idempotency key. */
export class RequestFailed extends Error {
  override readonly name = "RequestFailed";
  /** A code of rkv's HTTP API, such as `permission_denied`, or `unavailable` if no node has answered. */
  readonly code: string;

  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

/** The part of a JSON Schema that tells which integers are `bigint`. */
interface Shape {
  $ref?: string;
  type?: string;
  big?: boolean;
  /** The value of a property that a result leaves out. */
  absent?: unknown;
  enum?: unknown[];
  required?: string[];
  properties?: Record<string, Shape>;
  values?: Shape;
  items?: Shape;
  tuple?: Shape[];
  any?: Shape[];
  all?: Shape[];
}

interface Described {
  machine: string;
  commands: [method: string, name: string, result: Shape][];
  queries: [method: string, name: string, result: Shape][];
  types: Record<string, Shape>;
}

interface Problem {
  type?: string;
  code?: string;
  detail?: string;
  retryable?: boolean;
  outcome?: string;
  failure?: { code: number; message: string };
}

const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

const mapEntries = (object: object, change: (name: string, value: unknown) => [string, unknown]): object =>
  Object.fromEntries(Object.entries(object).map(([name, value]) => change(name, value)));

/** Like `JSON.stringify`, but writes a `bigint`, and throws for a value that would be sent as another. */
function stringify(value: unknown): string {
  if (typeof value === "bigint") return value.toString();
  if (typeof value === "number" && !Number.isFinite(value)) throw new TypeError(`JSON has no ${value}`);
  // Without the exponent, the service could take a rounded number for an exact integer.
  if (typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER) return value.toExponential();
  if (Array.isArray(value)) return `[${Array.from(value, stringify).join(",")}]`;
  if (["function", "symbol"].includes(typeof value)) throw new TypeError(`JSON has no ${typeof value}`);
  if (!isObject(value)) return JSON.stringify(value ?? null);
  if (typeof value.toJSON === "function") {
    const written: unknown = value.toJSON();
    if (written === null) throw new TypeError(`JSON has no ${value}`);
    return stringify(written);
  }
  // A plain object has at most one prototype, also if it is from another realm.
  if (Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype)) {
    throw new TypeError("an instance of a class is not data: pass a plain object, and bytes as a string in base64");
  }
  const members = Object.entries(value).filter(([, it]) => it !== undefined);
  return `{${members.map(([name, it]) => `${JSON.stringify(name)}:${stringify(it)}`).join(",")}}`;
}

/** Like `JSON.parse`, but an integer beyond 2^53 is a `bigint`. Marks such integers and all strings to tell them apart. */
function parse(json: string): unknown {
  const marked = json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g, (token) => {
    if (token.startsWith('"')) return `"s${token.slice(1)}`;
    return /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"n${token}"` : token;
  });
  const restore = (value: unknown): unknown => {
    if (typeof value === "string") return value.startsWith("n") ? BigInt(value.slice(1)) : value.slice(1);
    if (Array.isArray(value)) return value.map(restore);
    return isObject(value) ? mapEntries(value, (name, it) => [name.slice(1), restore(it)]) : value;
  };
  return restore(JSON.parse(marked));
}

/** Returns a function that makes each integer of 64 bits a `bigint`, also a small one. */
function decoder(types: Record<string, Shape>): (shape: Shape | undefined, value: unknown) => unknown {
  const partsOf = (shape: Shape): Shape[] => [
    ...(shape.all ?? []),
    ...(shape.$ref ? [types[shape.$ref.slice(shape.$ref.lastIndexOf("/") + 1)] ?? {}] : []),
  ];
  const memberOf = (shape: Shape, name: string): Shape | undefined =>
    Object.entries(shape.properties ?? {}).find(([own]) => own === name)?.[1] ?? shape.values;

  function fits(shape: Shape | undefined, value: unknown): boolean {
    if (!shape || (value === null && !shape.enum)) return true;
    const isInteger = typeof value === "bigint" || Number.isInteger(value);
    const kinds = [Array.isArray(value) ? "array" : typeof value, isInteger && "integer"];
    if ((shape.type && !kinds.includes(shape.type)) || shape.enum?.includes(value) === false) return false;
    if (isObject(value)) {
      if (shape.required?.some((name) => !(name in value))) return false;
      if (!Object.entries(value).every(([name, it]) => fits(memberOf(shape, name), it))) return false;
    }
    return partsOf(shape).every((it) => fits(it, value)) && (shape.any?.some((it) => fits(it, value)) ?? true);
  }

  return function decode(shape, value): unknown {
    if (!shape || value === null) return value;
    let own: unknown = value;
    for (const part of [...partsOf(shape), shape.any?.find((it) => fits(it, value))]) own = decode(part, own);
    if (shape.big && Number.isInteger(own)) return BigInt(own as number);
    if (shape.type === "number" && typeof own === "bigint") return Number(own);
    if (Array.isArray(own)) return own.map((it, at) => decode(shape.tuple?.[at] ?? shape.items, it));
    if (!isObject(own)) return own;
    const absent = Object.entries(shape.properties ?? {}).filter(([, it]) => "absent" in it);
    const whole = { ...Object.fromEntries(absent.map(([name, it]) => [name, it.absent])), ...own };
    return mapEntries(whole, (name, it) => [name, decode(memberOf(shape, name), it)]);
  };
}

const isHeader = (text: string): boolean => /^[ -~]+$/.test(text);

function randomKey(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** A node sends a comment every 15 s. A stream that is silent for this long counts as broken. */
const SILENCE_MS = 20_000;

/** The fields of each server-sent event, until the stream ends, breaks or is silent. */
async function* eventsOf(response: Response, signal?: AbortSignal): AsyncGenerator<Record<string, string>, void> {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  const end = (): void => void reader?.cancel().catch(() => {});
  signal?.addEventListener("abort", end);
  try {
    for (let rest = ""; reader && !signal?.aborted; ) {
      const timer = setTimeout(end, SILENCE_MS);
      const piece = await reader.read().catch(() => null);
      clearTimeout(timer);
      if (!piece || piece.done) return;
      const blocks = (rest + piece.value).split("\n\n");
      rest = blocks.pop() ?? "";
      for (const block of blocks) yield Object.fromEntries(block.split("\n").map((line) => line.split(/: ?(.*)/s)));
    }
  } finally {
    signal?.removeEventListener("abort", end);
    end();
  }
}

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * Sends one request. Returns the result, the response if it is a stream, or a problem. An answer that is not from rkv says
 * nothing about the outcome.
 */
async function attempt(send: typeof fetch, url: string, init: RequestInit): Promise<{ result: unknown } | Problem> {
  const lost = (detail: string, outcome = "unknown"): Problem => ({
    code: "unavailable",
    retryable: true,
    detail,
    outcome,
  });
  try {
    const response = await send(url, init);
    const isDone = response.status === 200 && response.headers.has("x-request-id");
    if (isDone && response.headers.get("content-type") === "text/event-stream") return { result: response };
    const text = await response.text();
    if (isDone) return { result: parse(text) };
    const isProblem = response.headers.get("content-type")?.startsWith("application/problem+json");
    const problem: Problem = isProblem ? JSON.parse(text) : {};
    if (String(problem.type).startsWith("urn:rkv:problem:")) return problem;
    const detail = `${url} has answered with status ${response.status}, and not as rkv does`;
    // A proxy gives these before it passes a request on.
    const isRefused = [400, 401, 403, 404, 405, 413, 414, 431].includes(response.status);
    return isRefused ? { code: `http_${response.status}`, detail } : lost(detail);
  } catch (error) {
    const cause = (error as { cause?: { code?: string } }).cause?.code;
    const wasNotSent =
      /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT|ERR_SSL_WRONG_VERSION_NUMBER)$|CERT|^UNABLE_TO_VERIFY/.test(
        cause ?? "",
      );
    return lost(`${url}: ${cause ?? error}`, wasNotSent ? "not_applied" : "unknown");
  }
}

// biome-ignore lint/correctness/noUnusedVariables: the generated part calls it
function clientOf(options: Options, described: Described): object {
  const { timeoutMs = 30_000, attemptMs = 10_000, machine = described.machine, fetch: send = fetch } = options;
  const endpoints = options.endpoints.map((it) => (it.includes("://") ? it : `http://${it}`).replace(/\/+$/, ""));
  if (endpoints.length === 0) throw new TypeError("name at least one node in `endpoints`");
  // Throws for a URL that is not valid.
  for (const it of endpoints) new URL(it);
  const token = options.token?.trim();
  if (token && !isHeader(token)) throw new TypeError("the token has characters that no token has");
  const decode = decoder(described.types);
  /** The newest keys whose commands have ended with an unknown outcome. A failed repetition does not change that. */
  const unknownKeys: string[] = [];
  let current = 0;

  /** Asks one node after the other. A command has a `key`. */
  async function call(path: string, args: unknown, key?: string, stop?: AbortSignal): Promise<unknown> {
    const headers = new Headers({ "content-type": "application/json" });
    if (token) headers.set("authorization", `Bearer ${token}`);
    if (key !== undefined && !isHeader(key)) throw new TypeError("an idempotency key is printable ASCII text");
    if (key !== undefined) headers.set("idempotency-key", key);
    const body = stringify(args ?? {});
    const deadline = Date.now() + (key === undefined ? timeoutMs : Math.min(timeoutMs, 50_000));
    let mayHaveRun = key !== undefined && unknownKeys.includes(key);
    for (let attempts = 1; ; attempts++) {
      const at = current;
      // The time limit must end with the attempt, because a stream outlasts it.
      const limit = new AbortController();
      const timeoutError = new DOMException("no answer in time", "TimeoutError");
      const timer = setTimeout(
        () => limit.abort(timeoutError),
        Math.max(1, Math.min(attemptMs, deadline - Date.now())),
      );
      const url = `${endpoints[at]}/machines/${encodeURIComponent(machine)}/${path}`;
      const answer = await attempt(send, url, {
        method: "POST",
        headers,
        body,
        signal: limit.signal,
        redirect: "manual",
      });
      clearTimeout(timer);
      if ("result" in answer) return answer.result;
      if (stop?.aborted) return new Response();
      const { code = "unavailable", detail = code, failure, outcome, retryable } = answer;
      if (failure) throw new Refusal(failure.code, failure.message);
      if (outcome === "applied") throw new AlreadyApplied(detail);
      // The cluster remembers a trap as it does a refusal, so this is also the outcome of the earlier attempts.
      if (code === "trapped") throw new RequestFailed(code, detail);
      mayHaveRun ||= outcome === "unknown";
      const pauseMs = attempts % endpoints.length === 0 ? Math.min(1_000, 25 * attempts) * (1 + Math.random()) : 0;
      const isOfNode = ["removed", "stopped", "quarantined"].includes(code);
      if (!(retryable || isOfNode || outcome === "unknown") || Date.now() + pauseMs >= deadline) {
        if (!mayHaveRun || key === undefined) throw new RequestFailed(code, detail);
        if (unknownKeys.push(key) > 10_000) unknownKeys.shift();
        throw new OutcomeUnknown(key, detail);
      }
      if (current === at) current = (at + 1) % endpoints.length;
      await pause(pauseMs);
    }
  }

  async function* follow(name: string, shape: Shape, args: unknown, signal?: AbortSignal): Updates<unknown> {
    for (let last = ""; !signal?.aborted; await pause(100)) {
      const response = await call(`queries/${encodeURIComponent(name)}?watch=true`, args, undefined, signal);
      const at = current;
      for await (const { event, id = "0", data = "null" } of eventsOf(response as Response, signal)) {
        if ((event !== "result" && event !== "refused") || last === event + data || signal?.aborted) continue;
        last = event + data;
        if (event === "result") yield { index: BigInt(id), result: decode(shape, parse(data)) };
        else yield { index: BigInt(id), refusal: new Refusal(JSON.parse(data).code, JSON.parse(data).message) };
      }
      if (current === at && !signal?.aborted) current = (at + 1) % endpoints.length;
    }
  }

  const commands = described.commands.map(([method, name, result]) => [
    method,
    async (args: unknown, own: CommandOptions = {}) =>
      decode(result, await call(`commands/${encodeURIComponent(name)}`, args, own.idempotencyKey ?? randomKey())),
  ]);
  const queries = described.queries.map(([method, name, result]) => [
    method,
    async (args: unknown, { consistency }: QueryOptions = {}) => {
      const parameters = consistency ? `?consistency=${consistency}` : "";
      return decode(result, await call(`queries/${encodeURIComponent(name)}${parameters}`, args));
    },
  ]);
  const live = described.queries.map(([method, name, result]) => [
    method,
    (args: unknown, { signal }: LiveOptions = {}) => follow(name, result, args, signal),
  ]);
  return {
    commands: Object.fromEntries(commands),
    queries: Object.fromEntries(queries),
    live: Object.fromEntries(live),
  };
}
