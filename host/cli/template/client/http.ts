import { AlreadyApplied, type Options, OutcomeUnknown, Refusal, RequestFailed } from "./api.js";
import { parse } from "./json.js";

interface Problem {
  type?: string;
  status?: number;
  code?: string;
  detail?: string;
  retryable?: boolean;
  outcome?: string;
  failure?: { code: number; message: string; data?: unknown };
  data?: unknown;
  request_id?: string;
  /** In seconds. */
  retry_after?: number;
  /** From the header `Retry-After`, or from `retry_after`. */
  waitMs?: number;
}

type RkvAnswer = { result: unknown } | Problem;

/** What a client shares with the clients that its `as` returns. */
interface RkvNodes {
  /** The URL of the machine on each node. */
  urls: string[];
  current: number;
  timeoutMs: number;
  attemptMs: number;
  send: typeof fetch;
  token(renew: boolean): Promise<string | null>;
  canRenew: boolean;
  /** The newest keys whose commands have ended with an unknown outcome. A failed repetition does not change that. */
  unknownKeys: string[];
  /** Whether any node has ever answered. */
  hasAnswered: boolean;
  /** What to add to the message of a failed connection. A browser does not tell a page that its origin was refused. */
  hint(url: string): string;
}

interface RkvRequest {
  path: string;
  body: string;
  /** The end user for whom the client acts. */
  subject: string | null;
  /** The idempotency key of a command. */
  key?: string;
  /** If a call with this token must wait for earlier ones: resolves when it may be sent, or to the reason why it must not. */
  turn?(token: string | null): Promise<Error | undefined> | undefined;
  /** Makes an attempt together with other calls. Resolves to `undefined` if the call must go alone, and was not applied. */
  inBatch?(at: number, token: string | null, ms: number): Promise<RkvAnswer | undefined>;
}

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

const isHeader = (text: string): boolean => /^[ -~]+$/.test(text);

function randomKey(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

const lost = (detail: string, outcome = "unknown"): Problem => ({
  code: "unavailable",
  retryable: true,
  detail,
  outcome,
});

/** Whether another node, or this one later, may answer otherwise. */
const isPassing = ({ retryable, outcome, code = "", status }: Problem): boolean =>
  retryable || outcome === "unknown" || status === 429 || ["removed", "stopped", "quarantined"].includes(code);

function errorOf({ code = "unavailable", detail = code, failure, data, request_id, waitMs }: Problem): Error {
  if (failure) return new Refusal(failure.code, failure.message, data ?? failure.data, request_id);
  return new RequestFailed(code, detail, request_id, waitMs);
}

function tokensOf(source: Options["token"], limitMs: number): RkvNodes["token"] {
  const checked = (text: string | null | undefined): string | null => {
    const token = text?.trim() || null;
    if (token && !isHeader(token)) throw new TypeError("the token has characters that no token has");
    return token;
  };
  if (typeof source !== "function") {
    const token = checked(source);
    return async () => token;
  }
  // One call at a time, because any call may use a refresh token, and a provider may accept that only once. Calls share no
  // result, because the function of a backend may depend on the request that it serves.
  let previous: Promise<unknown> = Promise.resolve();
  const obtain = (renew: boolean): Promise<string | null> => {
    let timer: ReturnType<typeof setTimeout>;
    const late = new Promise<never>((_, reject) => {
      timer = setTimeout(() => reject(new Error("no answer in time")), limitMs);
    });
    const own = Promise.race([previous, late]).then(() => Promise.race([source({ renew }), late]));
    previous = Promise.allSettled([previous, own]).then(() => clearTimeout(timer));
    return own.then(checked).catch((error) => {
      throw new RequestFailed("no_token", `the function \`token\` has failed: ${error}`);
    });
  };
  let renewal: Promise<string | null> | undefined;
  return (renew) => {
    if (!renew) return obtain(false);
    renewal ??= obtain(true).finally(() => {
      renewal = undefined;
    });
    return renewal;
  };
}

function nodesOf(options: Options, machine: string): RkvNodes {
  const { timeoutMs = 30_000, attemptMs = 10_000, fetch: send = fetch } = options;
  const endpoints = options.endpoints.map((it) => (it.includes("://") ? it : `http://${it}`).replace(/\/+$/, ""));
  if (endpoints.length === 0) throw new TypeError("name at least one node in `endpoints`");
  // Throws for a URL that is not valid.
  for (const it of endpoints) new URL(it);
  const urls = endpoints.map((it) => `${it}/machines/${encodeURIComponent(machine)}`);
  const [token, canRenew] = [tokensOf(options.token, attemptMs), typeof options.token === "function"];
  function hint(this: RkvNodes, url: string): string {
    const origin = (globalThis as { location?: { origin?: string } }).location?.origin ?? "";
    if (this.hasAnswered || !/^https?:/.test(origin) || origin === new URL(url).origin) return "";
    return `. If the node is running, allow this page's origin: \`rkv machine origins ${machine} ${origin}\` (this replaces the list)`;
  }
  return { urls, current: 0, timeoutMs, attemptMs, send, token, canRenew, unknownKeys: [], hasAnswered: false, hint };
}

/** Turns to the next node, unless another call has done so. */
function leave(nodes: RkvNodes, at: number): void {
  if (nodes.current === at) nodes.current = (at + 1) % nodes.urls.length;
}

/**
 * Sends one request. Returns the result, the response if it is a stream, or a problem. An answer that is not from rkv says
 * nothing about the outcome.
 */
async function attempt(nodes: RkvNodes, url: string, init: RequestInit): Promise<RkvAnswer> {
  // A browser refuses `fetch` as a method of another object.
  const { send } = nodes;
  try {
    const response = await send(url, init);
    nodes.hasAnswered = true;
    const isDone = response.status === 200 && response.headers.has("x-request-id");
    if (isDone && response.headers.get("content-type") === "text/event-stream") return { result: response };
    const text = await response.text();
    if (isDone) return { result: parse(text) };
    const isProblem = response.headers.get("content-type")?.startsWith("application/problem+json");
    const problem: Problem = isProblem ? (parse(text) as Problem) : {};
    const { status } = response;
    const seconds = status === 429 ? Number(response.headers.get("retry-after")) : 0;
    const own = seconds > 0 ? { status, waitMs: 1_000 * seconds } : { status };
    if (String(problem.type).startsWith("urn:rkv:problem:")) return { ...problem, ...own };
    const detail = `${url} has answered with status ${status}, and not as rkv does`;
    // A proxy gives these before it passes a request on.
    const isRefused = [400, 401, 403, 404, 405, 413, 414, 431].includes(status);
    return { ...(isRefused ? { code: `http_${status}`, detail } : lost(detail)), ...own };
  } catch (error) {
    const cause = (error as { cause?: { code?: string } }).cause?.code;
    const wasNotSent =
      /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT|ERR_SSL_WRONG_VERSION_NUMBER)$|CERT|^UNABLE_TO_VERIFY/.test(
        cause ?? "",
      );
    return lost(`${url}: ${cause ?? error}${nodes.hint(url)}`, wasNotSent ? "not_applied" : "unknown");
  }
}

async function askNode(nodes: RkvNodes, at: number, request: RkvRequest, token: string | null, ms = nodes.attemptMs) {
  const { path, body, subject, key } = request;
  const headers = new Headers({ "content-type": "application/json" });
  if (token) headers.set("authorization", `Bearer ${token}`);
  if (subject !== null) headers.set("rkv-act-as", encodeURIComponent(subject));
  if (key !== undefined) headers.set("idempotency-key", key);
  // The time limit must end with the attempt, because a stream outlasts it.
  const limit = new AbortController();
  const timer = setTimeout(() => limit.abort(new DOMException("no answer in time", "TimeoutError")), Math.max(1, ms));
  const init: RequestInit = { method: "POST", headers, body, signal: limit.signal, redirect: "manual" };
  return attempt(nodes, `${nodes.urls[at]}/${path}`, init).finally(() => clearTimeout(timer));
}

/** Asks one node after the other. */
async function callNodes(nodes: RkvNodes, request: RkvRequest): Promise<unknown> {
  const { timeoutMs, attemptMs, unknownKeys } = nodes;
  const { key } = request;
  if (key !== undefined && !isHeader(key)) throw new TypeError("an idempotency key is printable ASCII text");
  let mayHaveRun = key !== undefined && unknownKeys.includes(key);
  const giveUp = (error: Error, requestId?: string): Error => {
    if (!mayHaveRun || key === undefined) return error;
    if (unknownKeys.push(key) > 10_000) unknownKeys.shift();
    return new OutcomeUnknown(key, error.message, requestId);
  };
  const tokenOf = (renew: boolean) => nodes.token(renew).catch((error) => Promise.reject(giveUp(error)));
  let [token, canRenew] = [await tokenOf(false), nodes.canRenew];
  const turn = request.turn?.(token);
  if (turn) {
    const obstacle = await turn;
    if (obstacle) throw giveUp(obstacle);
    // The token may have been renewed meanwhile.
    token = (await tokenOf(false)) ?? token;
  }
  const deadline = Date.now() + (key === undefined ? timeoutMs : Math.min(timeoutMs, 50_000));
  const limitMs = (): number => Math.min(attemptMs, deadline - Date.now());
  for (let attempts = 1; ; attempts++) {
    const at = nodes.current;
    const batched = attempts === 1 ? await request.inBatch?.(at, token, limitMs()) : undefined;
    const answer = batched ?? (await askNode(nodes, at, request, token, limitMs()));
    if ("result" in answer) return answer.result;
    if (answer.failure) throw errorOf(answer);
    if (answer.outcome === "applied") throw new AlreadyApplied(answer.detail ?? answer.code);
    // The cluster remembers a trap as it does a refusal, so this is also the outcome of the earlier attempts.
    if (answer.code === "trapped") throw errorOf(answer);
    mayHaveRun ||= answer.outcome === "unknown";
    if (answer.status === 401 && canRenew) {
      [token, canRenew] = [await tokenOf(true), false];
      // What a user has begun is not repeated as a visitor.
      if (token && Date.now() < deadline) continue;
    }
    const backoffMs = attempts % nodes.urls.length === 0 ? Math.min(1_000, 25 * attempts) * (1 + Math.random()) : 0;
    const pauseMs = backoffMs + (answer.waitMs ?? 0);
    if (!isPassing(answer) || Date.now() + pauseMs >= deadline) throw giveUp(errorOf(answer), answer.request_id);
    leave(nodes, at);
    await pause(pauseMs);
  }
}

export {
  askNode,
  callNodes,
  errorOf,
  isPassing,
  leave,
  lost,
  nodesOf,
  type Problem,
  pause,
  type RkvAnswer,
  type RkvNodes,
  type RkvRequest,
  randomKey,
};
