export interface Options {
  /** The URLs of the nodes, or of a proxy: `["http://127.0.0.1:10002"]`. */
  endpoints: readonly string[];
  /**
   * A token of `rkv token add`, or the JWT of an end user. Without one, the caller is a visitor. A function is asked for each
   * call and connection, so it should keep its token until `renew` is set: shortly before the token expires, and after a 401.
   * It is never called again before its last call has ended.
   */
  token?: string | ((reason: { renew: boolean }) => RkvToken | Promise<RkvToken>);
  /** The name of the machine, if it differs from the one for which this file was written. */
  machine?: string;
  /**
   * How long a call is repeated. The default is 30 s, and no limit for `live`. A command stops after 50 s, while its key is
   * still remembered.
   */
  timeoutMs?: number;
  /** How long one node may take before the next is asked. The default is 10 s. */
  attemptMs?: number;
  /**
   * Whether each command waits for the outcome of the one before it. By default it does with a JWT, and in a page without a
   * token. The clients that `as` returns never wait.
   */
  ordered?: boolean;
  /** Whether calls that are made at the same time share a request. By default they do. */
  batch?: boolean;
  /** With it, live queries also use it, unless `WebSocket` is set too. */
  fetch?: typeof fetch;
  /** The class for the connection of the live queries. The default is the global one. With null, each has its own request. */
  WebSocket?: (new (url: string) => object) | null;
}

export type RkvToken = string | null | undefined;

/** How the live queries of a client are doing. While it is `reconnecting`, their results may be outdated. */
export type RkvState = "idle" | "connecting" | "connected" | "reconnecting";

export interface RkvConnection {
  readonly state: RkvState;
  /** Why the client is reconnecting. */
  readonly error: Error | undefined;
  /** Calls `listener` after each change of the state. Returns a function that stops this. */
  listen(listener: (state: RkvState) => void): () => void;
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
  /** Gets the reason each time a limit delays this live query. The loop goes on, and its next update ends the delay. */
  onDelay?(error: Error): void;
}

/** The result or the refusal of a live query. It reflects exactly the log entries up to `index`, which never decreases. */
export type Update<T> = { index: bigint } & (
  | { result: T; refusal?: undefined }
  | { refusal: Refusal; result?: undefined }
);

/** Continues on another node if its node fails. Throws as a query does if the cluster refuses it for good. */
export type Updates<T> = AsyncGenerator<Update<T>, void>;

/** The service has refused the call, and nothing was changed. */
export class Refusal extends Error {
  override readonly name = "Refusal";
  /** The code of the service. Its own codes begin at 10. */
  readonly code: number;
  /** The third argument of `refuse`. */
  readonly data?: unknown;
  /** Identifies the request in the logs of the node. */
  readonly requestId?: string | undefined;

  constructor(code: number, message: string, data?: unknown, requestId?: string) {
    super(message);
    this.code = code;
    this.data = data;
    this.requestId = requestId;
  }
}

/** The command may have run, or may still run. Repeat it with this key within a minute of the first call, or read the state. */
export class OutcomeUnknown extends Error {
  override readonly name = "OutcomeUnknown";
  readonly idempotencyKey: string;
  /** Identifies the last attempt in the logs, if a node has answered it. */
  readonly requestId?: string | undefined;

  constructor(idempotencyKey: string, reason: string, requestId?: string) {
    super(`the outcome of the command is unknown: ${reason}`);
    this.idempotencyKey = idempotencyKey;
    this.requestId = requestId;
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
  /** Identifies the request in the logs of the node. */
  readonly requestId?: string | undefined;
  /** After a 429: how long to wait before the next call. */
  readonly retryAfterMs?: number | undefined;

  constructor(code: string, message: string, requestId?: string, retryAfterMs?: number) {
    super(message);
    this.code = code;
    this.requestId = requestId;
    this.retryAfterMs = retryAfterMs;
  }
}
