// The only module that sends requests. `calls.js` has what can be sent.

import { queryText, randomId, toArray } from "./bytes.js";
import { parseJson } from "./exact.js";
import { adviceFor } from "./remedies.js";
import { wait } from "./time.js";

/** The node that has served the page. */
export const BASE = new URL("..", location.href);

/** How often a request is repeated that can succeed later, as after an election. */
const RETRIES = 3;
const RETRY_MS = 700;

/** The header with the credentials, and what happens when the node no longer takes them. */
export const identity = { authorization: "", onRefused: () => {} };

export class ApiError extends Error {
  /** @param {{ detail: string, status?: number, code?: string, retryable?: boolean, outcome?: string, remedy?: Remedy, request_id?: string, failure?: { code: number }, data?: unknown }} problem */
  constructor(problem) {
    const advice = adviceFor(problem.remedy);
    // Keep the node's own advice if the console has none.
    super(problem.remedy && advice.length > 0 ? problem.remedy.reason : problem.detail);
    this.advice = advice;
    this.status = problem.status ?? 0;
    this.code = problem.code ?? "";
    this.moduleCode = problem.failure?.code;
    this.data = problem.data;
    this.retryable = problem.retryable ?? false;
    this.outcome = problem.outcome;
    this.requestId = problem.request_id;
  }
}

/**
 * Whether an error means that the node cannot reach a majority.
 * @param {unknown} error
 */
export const lacksMajority = (error) =>
  error instanceof ApiError && ["no_leader", "no_quorum", "read_timeout", "catching_up"].includes(error.code);

/**
 * The path with its query, below `BASE`.
 * @param {Call} call
 */
export function target(call) {
  // Browsers resolve dots in a path, and proxies decode slashes, so the request could reach another route.
  const unfit = call.path.find((part) => /^\.{0,2}$|[/\\]/.test(part));
  if (unfit !== undefined) {
    throw new Error(
      unfit ? `A browser cannot safely put the name "${unfit}" into a URL. Use rkv for it.` : "A name is missing.",
    );
  }
  return call.path.map(encodeURIComponent).join("/") + queryText(call.query ?? {});
}

/**
 * The header with the precondition, if there is one.
 * @param {Call} call @returns {[name: string, value: string][]}
 */
export function conditionOf({ revision, isCreation }) {
  if (isCreation) return [["If-None-Match", "*"]];
  return revision === undefined ? [] : [["If-Match", `"${revision}"`]];
}

/** @param {Call} call */
const isWrite = (call) => call.method !== "GET" && !call.isRead;

/** @param {Call} call @param {string} detail */
const silence = (call, detail) =>
  new ApiError({ detail, code: "no_answer", outcome: isWrite(call) ? "unknown" : undefined });

/**
 * An error that is not from the node. A proxy that refuses a request has not passed it on.
 * @param {Call} call @param {number} status
 */
function ofProxy(call, status) {
  const detail = `Something between the browser and the node has answered with the status ${status}.`;
  if (status < 400 || status >= 499 || status === 408) return silence(call, detail);
  if (status !== 413) return new ApiError({ detail, code: "proxy" });
  return new ApiError({
    detail:
      "The request is too large for a proxy between the browser and the node. For nginx, raise client_max_body_size.",
    code: "proxy",
  });
}

/**
 * @template T
 * @param {Call} call @param {(response: Response) => Promise<T>} read @param {AbortSignal | undefined} signal @param {string} authorization
 */
async function attempt(call, read, signal, authorization) {
  const url = new URL(target(call), BASE);
  const headers = new Headers({ prefer: "forward", "x-requested-with": "rkv-console" });
  if (authorization) headers.set("authorization", authorization);
  if (call.once) headers.set("idempotency-key", call.once);
  if (call.subject) headers.set("rkv-act-as", encodeURIComponent(call.subject));
  if (call.accept) headers.set("accept", call.accept);
  for (const [name, value] of conditionOf(call)) headers.set(name, value);
  const body =
    typeof call.body === "string" ? toArray(call.body) : call.body instanceof File ? call.body : call.body?.password;
  const [end, seconds] = [new AbortController(), call.seconds ?? 20];
  const timer = setTimeout(() => end.abort(), seconds * 1000);
  signal?.addEventListener("abort", () => end.abort(), { signal: end.signal });
  try {
    if (signal?.aborted) end.abort();
    // No value is to stay in the browser's cache.
    const response = await fetch(url, {
      method: call.method,
      headers,
      body,
      signal: end.signal,
      cache: "no-store",
      redirect: "error",
    });
    if (response.ok) return await read(response);
    if (response.headers.get("content-type") === "application/problem+json")
      throw new ApiError(parseJson(await response.text()));
    throw ofProxy(call, response.status);
  } catch (error) {
    if (error instanceof ApiError) throw error;
    throw silence(
      call,
      end.signal.aborted ? `The node has not answered within ${seconds} s.` : "The node does not answer.",
    );
  } finally {
    clearTimeout(timer);
    end.abort();
  }
}

/** @typedef {{ signal?: AbortSignal, authorization?: string, retries?: number }} Options */

/**
 * Sends a request, and reads its answer with `read`.
 * @template T
 * @param {Call} call @param {(response: Response) => Promise<T>} read @param {Options} options
 * @returns {Promise<T>}
 */
export async function request(call, read, { signal, authorization, retries = RETRIES } = {}) {
  for (let left = retries; ; left--) {
    const shown = authorization ?? identity.authorization;
    try {
      return await attempt(call, read, signal, shown);
    } catch (error) {
      if (!(error instanceof ApiError) || signal?.aborted) throw error;
      if (error.status === 401 && authorization === undefined && shown === identity.authorization) identity.onRefused();
      call.inDoubt ||= error.outcome === "unknown";
      // That this attempt has had no effect says nothing about an earlier one.
      if (call.inDoubt && error.outcome !== "applied") error.outcome = "unknown";
      // The cluster remembers a refusal, and would repeat it for this key even when its cause is gone.
      if (call.once && error.status === 422 && !call.inDoubt) call.once = randomId();
      if (left === 0 || !(error.retryable || (call.once && error.status === 504))) throw error;
      await wait(signal ?? new AbortController().signal, RETRY_MS);
    }
  }
}

/**
 * Sends a request, and returns its JSON if it has any.
 * @param {Call} call @param {Options} [options] @returns {Promise<any>}
 */
export const send = (call, options) =>
  request(call, async (response) => JSON.parse((await response.text()) || "null"), options);
