import { askNode, isPassing, lost, type Problem, type RkvAnswer, type RkvNodes, type RkvRequest } from "./http.js";
import { isObject } from "./json.js";

const MAX_BATCH_CALLS = 100;
/** In UTF-16 units, of at most 3 bytes each. Many proxies refuse a body above 1 MiB. */
const MAX_BATCH_LENGTH = 256 * 1_024;
/**
 * A turn counts as over after this many microtasks without a new call, because the function `token` takes several for each.
 * A timer would delay the calls.
 */
const QUIET_MICROTASKS = 32;
/** How long a client sends no batch after a failed one, if none has ever succeeded. */
const UNBATCHED_MS = 60_000;

interface RkvCall extends globalThis.Pick<RkvRequest, "body" | "subject" | "key"> {
  kind: "commands" | "queries";
  name: string;
  /** The query string, with its `?`. */
  search: string;
}

/** A call without an answer goes alone. */
type RkvAnswers = (RkvAnswer | undefined)[];

interface RkvBatch {
  /** The JSON of each call. */
  entries: string[];
  length: number;
  send(): void;
  answers: Promise<RkvAnswers>;
}

function newBatch(ask: (entries: string[]) => Promise<RkvAnswers>): RkvBatch {
  const entries: string[] = [];
  let send = (): void => {};
  const sent = new Promise<void>((resolve) => {
    send = resolve;
  });
  return { entries, length: 0, send, answers: sent.then(() => (entries.length > 1 ? ask(entries) : [])) };
}

/** The call as a part of a batch, unless a node could read it differently there. */
function entryOf({ name, body, key }: RkvCall): string | undefined {
  // A header loses the spaces and quotes around a key, so a repetition would have another key.
  if (!body.startsWith("{") || /^[ "]|[ "]$/.test(key ?? "")) return undefined;
  const keyMember = key === undefined ? "" : `,"idempotency_key":${JSON.stringify(String(key))}`;
  return `{"function":${JSON.stringify(name)},"arguments":${body}${keyMember}}`;
}

/** Whether a limit has refused the call. Alone, it may be within the limit, or else it learns its own time to wait. */
const isLimited = ({ status, outcome }: Problem): boolean => status === 429 && outcome !== "unknown";

/** The answer for each call, or the problem of the whole batch. */
function splitAnswer(answer: RkvAnswer, count: number): RkvAnswers | Problem {
  if (!("result" in answer)) return answer;
  const results = isObject(answer.result) && answer.result.results;
  if (!Array.isArray(results) || results.length !== count || !results.every(isObject)) {
    return lost("the response to a batch has no result for each call");
  }
  return results.map(({ result = null, error }) => {
    if (!error) return { result };
    return isLimited(error) ? undefined : error;
  });
}

/**
 * Returns a function that makes the request for a call. The first attempts of one turn share a batch if their node, token, user
 * and consistency are the same. All further attempts go alone, so a node or a proxy without batches fails no call.
 */
function batcherOf(nodes: RkvNodes, isEnabled: boolean): (call: RkvCall) => RkvRequest {
  const open = new Map<string, RkvBatch>();
  let [microtasksLeft, pausedUntil, hasSucceeded] = [0, 0, false];

  async function sendAfterTurn(): Promise<void> {
    const isWaiting = microtasksLeft > 0;
    microtasksLeft = QUIET_MICROTASKS;
    if (isWaiting) return;
    while (--microtasksLeft > 0) await undefined;
    for (const batch of open.values()) batch.send();
    open.clear();
  }

  function answersOf(answer: RkvAnswer, count: number): RkvAnswers {
    const split = splitAnswer(answer, count);
    hasSucceeded ||= Array.isArray(split);
    if (Array.isArray(split)) return split;
    pausedUntil = Date.now() + UNBATCHED_MS;
    // A refusal says nothing about a single call. A failure counts as an attempt of each, which may have been applied.
    return isPassing(split) && !isLimited(split) ? Array(count).fill(split) : [];
  }

  async function join(call: RkvCall, at: number, token: string | null, ms: number): Promise<RkvAnswer | undefined> {
    const entry = isEnabled && (hasSucceeded || Date.now() >= pausedUntil) && entryOf(call);
    if (!entry || entry.length > MAX_BATCH_LENGTH) return undefined;
    const { kind, search, subject } = call;
    const group = JSON.stringify([kind, search, subject, token, at]);
    let batch = open.get(group);
    if (!batch || batch.entries.length === MAX_BATCH_CALLS || batch.length + entry.length > MAX_BATCH_LENGTH) {
      batch?.send();
      batch = newBatch(async (entries) => {
        const request = { path: `batch${search}`, body: `{"${kind}":[${entries.join(",")}]}`, subject };
        return answersOf(await askNode(nodes, at, request, token, ms), entries.length);
      });
      open.set(group, batch);
    }
    const position = batch.entries.push(entry) - 1;
    batch.length += entry.length;
    void sendAfterTurn();
    return (await batch.answers)[position];
  }

  return (call) => ({
    ...call,
    path: `${call.kind}/${encodeURIComponent(call.name)}${call.search}`,
    inBatch: (at, token, ms) => join(call, at, token, ms),
  });
}

export { batcherOf };
