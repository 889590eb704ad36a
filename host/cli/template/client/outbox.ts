import { AlreadyApplied, Refusal, RequestFailed, type Updates } from "./api.js";

/** Throw it from a handler to give the message up at once. The outbox's `failed` gets this text. */
export class Rejected extends Error {
  override readonly name = "Rejected";
}

export interface ConsumeOptions {
  /** Stops the consumer, after it has finished the messages that it has taken. */
  signal?: AbortSignal;
  /** The most handlers at a time, up to 1,000. The default is 16. */
  concurrency?: number;
  /** How long a handler may take, from 1 s to a day. After that, its message can be delivered again. The default is 60 s. */
  leaseMs?: number;
  /** Gets each error after which the consumer continues, with the id of its message if it has one. The default logs it. */
  onError?: (error: unknown, id?: string) => void;
}

export interface ConsumeContext {
  /** The same in every delivery of this message: use it as an idempotency key. */
  id: string;
  /** The key of an ordered message. */
  key: string | null;
  /** 1 for the first. */
  attempt: number;
  /** Aborts when the lease ends. */
  signal: AbortSignal;
}

export interface OutboxConsumer<D, R> {
  /**
   * Calls `handler` for each message, at least once, and in order within a key. Its result is the reply. If it throws, the
   * message is tried again, unless the error is a `Rejected`. Waits out an outage, and throws if the cluster refuses for good.
   */
  consume(handler: (data: D, context: ConsumeContext) => R | PromiseLike<R>, options?: ConsumeOptions): Promise<void>;
}

interface OutboxLease extends Omit<ConsumeContext, "signal"> {
  data: unknown;
  receipt: string;
  wants_reply: boolean;
}

/** The functions that an outbox adds to its service. */
interface OutboxCalls {
  take(args: { limit: number; lease_ms: number }): Promise<{ messages: OutboxLease[] }>;
  ack(args: { messages: object[] }): Promise<{ refused: { code: number; error: string }[] }>;
  fail(args: { messages: object[] }): Promise<unknown>;
  backlog(args: object, options: { signal: AbortSignal }): Updates<{ ready_in_ms: number | null }>;
}

const ERROR_PAUSE_MS = 1_000;
/** An idle consumer asks this often, in case its live query has missed a message. */
const IDLE_MS = 30_000;
/** How long the outcome of a handler is sent again. */
const POSTPONE_MS = 300_000;
const LASTING_CODES =
  /^(unauthenticated|invalid_credentials|certificate_revoked|permission_denied|foreign_page|unknown_host|tls_required|no_such_.*|no_schema|http_40[1345])$/;

const afterError = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, ERROR_PAUSE_MS));

/** Whether only a person can remove the cause. A service refuses with code 8 during an import, or while it builds an index. */
const isLasting = (error: unknown): boolean =>
  error instanceof Refusal ? error.code !== 8 : error instanceof RequestFailed && LASTING_CODES.test(error.code);

/** Whether the same call would fail again, although one with other or fewer messages may not. */
const isTooMuch = (error: unknown): boolean =>
  error instanceof TypeError ||
  error instanceof RangeError ||
  (error instanceof RequestFailed && ["trapped", "too_large", "http_413"].includes(error.code));

/** The service refuses half of a surrogate pair. */
const reasonOf = (error: unknown): string =>
  String(error instanceof Error ? error.message : error)
    .slice(0, 1_024)
    .replace(/\p{Cs}/gu, "?");

async function consume(
  name: string,
  calls: OutboxCalls,
  handler: (data: unknown, context: ConsumeContext) => unknown,
  { signal, concurrency = 16, leaseMs = 60_000, onError }: ConsumeOptions = {},
): Promise<void> {
  const isWithin = (value: number, least: number, most: number) =>
    Number.isInteger(value) && value >= least && value <= most;
  if (!isWithin(concurrency, 1, 1_000)) throw new TypeError("`concurrency` is an integer from 1 to 1,000");
  if (!isWithin(leaseMs, 1_000, 86_400_000)) throw new TypeError("`leaseMs` is an integer from 1,000 to 86,400,000");

  const stop = new AbortController();
  const fatal: unknown[] = [];
  let busy = 0;
  /** The outcomes that wait for the cluster. Their leases may have ended, so `take` would deliver their messages again. */
  let postponed = 0;
  let [readyAt, askAt, pausedUntil, emptyPauseMs] = [0, 0, 0, 10];
  let wake = (): void => {};

  const end = (): void => {
    stop.abort();
    wake();
  };
  const endWith = (error: unknown): void => {
    if (fatal.length === 0) fatal.push(error);
    end();
  };
  const nap = (ms: number): Promise<void> =>
    new Promise((resolve) => {
      const timer = setTimeout(resolve, ms);
      wake = () => {
        clearTimeout(timer);
        resolve();
      };
    });

  function report(error: unknown, id?: string): void {
    try {
      if (onError) onError(error, id);
      else console.error(`outbox ${name}${id ? `, message ${id}` : ""}:`, error);
    } catch (thrown) {
      endWith(thrown);
    }
  }
  const tolerate = (error: unknown): void => (isLasting(error) ? endWith(error) : report(error));

  async function watch(): Promise<void> {
    while (!stop.signal.aborted) {
      try {
        for await (const { result } of calls.backlog({}, { signal: stop.signal })) {
          // After a refusal, `take` finds out whether it lasts.
          readyAt = Date.now() + (result ? (result.ready_in_ms ?? Infinity) : 0);
          emptyPauseMs = 10;
          wake();
        }
      } catch (error) {
        tolerate(error);
        readyAt = 0;
        wake();
        await afterError();
      }
    }
  }

  /** Repeats `ack` or `fail`, which both ignore a repetition. Returns `undefined` if the result is lost. */
  async function store<T>(send: () => Promise<T>, id: string, leaseEnd: number): Promise<T | undefined> {
    const deadline = Date.now() + POSTPONE_MS;
    let isPostponed = false;
    try {
      for (; ; await afterError()) {
        try {
          return await send();
        } catch (error) {
          if (error instanceof AlreadyApplied) return undefined;
          const isOver = Date.now() >= (stop.signal.aborted ? Math.min(leaseEnd, deadline) : deadline);
          if (isOver || isLasting(error) || isTooMuch(error)) throw error;
          if (!isPostponed) postponed++;
          isPostponed = true;
          report(error, id);
        }
      }
    } finally {
      if (isPostponed) postponed--;
    }
  }

  async function deliver(message: OutboxLease, leaseEnd: number): Promise<void> {
    const { id, key, attempt, data, receipt } = message;
    const giveBack = (error: unknown, own: object = {}) => {
      report(error, id);
      return store(() => calls.fail({ messages: [{ receipt, error: reasonOf(error), ...own }] }), id, leaseEnd);
    };
    // Another consumer could take the message, and its successors, while the handler still runs.
    if (leaseEnd - Date.now() < leaseMs / 2) {
      return void (await giveBack(new Error("the consumer has got the message too late"), { after_ms: 0 }));
    }
    const lease = new AbortController();
    const timer = setTimeout(() => {
      const late = `the handler has outlasted its lease of ${leaseMs} ms, so the message may arrive again: raise \`leaseMs\``;
      lease.abort(new DOMException(late, "TimeoutError"));
      report(lease.signal.reason, id);
    }, leaseEnd - Date.now());
    let reply: unknown;
    try {
      reply = await (async () => handler(data, { id, key, attempt, signal: lease.signal }))().finally(() =>
        clearTimeout(timer),
      );
    } catch (error) {
      return void (await giveBack(error, { dead: error instanceof Rejected }));
    }
    try {
      const messages = [message.wants_reply ? { receipt, reply } : { receipt }];
      const result = await store(() => calls.ack({ messages }), id, leaseEnd);
      for (const it of result?.refused ?? []) report(new Refusal(it.code, it.error), id);
    } catch (error) {
      if (!isTooMuch(error)) throw error;
      await giveBack(error);
    }
  }

  async function start(message: OutboxLease, leaseEnd: number): Promise<void> {
    busy++;
    try {
      await deliver(message, leaseEnd);
    } catch (error) {
      if (isLasting(error) || stop.signal.aborted) endWith(error);
      else report(error, message.id);
    }
    busy--;
    // An acknowledgement lets the next message of its key follow.
    askAt = 0;
    wake();
  }

  if (signal?.aborted) return;
  signal?.addEventListener("abort", end);
  // Without these rights, each start would run handlers whose outcomes are lost.
  await Promise.all([calls.ack, calls.fail].map((call) => call({ messages: [] }).catch(tolerate)));
  void watch();
  for (let most = concurrency; !stop.signal.aborted; ) {
    const now = Date.now();
    const limit = postponed > 0 ? 0 : Math.min(most, concurrency - busy);
    const waitMs = limit === 0 ? IDLE_MS : Math.max(pausedUntil, Math.min(readyAt, askAt)) - now;
    if (waitMs > 0) {
      await nap(waitMs);
      continue;
    }
    askAt = now + IDLE_MS;
    try {
      const { messages } = await calls.take({ limit, lease_ms: leaseMs });
      for (const message of messages) void start(message, now + leaseMs);
      most = Math.min(concurrency, most + 1);
      // The cluster's clock can lag behind this one.
      if (messages.length === 0) pausedUntil = Date.now() + emptyPauseMs;
      emptyPauseMs = messages.length === 0 ? Math.min(ERROR_PAUSE_MS, 2 * emptyPauseMs) : 10;
    } catch (error) {
      if (isTooMuch(error)) most = Math.ceil(limit / 2);
      tolerate(error);
      [askAt, pausedUntil] = [0, Date.now() + ERROR_PAUSE_MS];
    }
  }
  while (busy > 0) await nap(IDLE_MS);
  signal?.removeEventListener("abort", end);
  if (fatal.length > 0) throw fatal[0];
}

// biome-ignore lint/correctness/noUnusedVariables: the generated part calls it
function withOutboxes(client: object, names: string[]): object {
  const { commands, live } = client as Record<"commands" | "live", Record<string, unknown>>;
  const consumers = names.map((name): [string, OutboxConsumer<unknown, unknown>] => {
    const [take, ack, fail] = ["take", "ack", "fail"].map((verb) => commands[`${name}_${verb}`]);
    const calls = { take, ack, fail, backlog: live[`${name}_backlog`] } as OutboxCalls;
    return [name, { consume: (handler, options) => consume(name, calls, handler, options) }];
  });
  return { ...client, outbox: Object.fromEntries(consumers) };
}
