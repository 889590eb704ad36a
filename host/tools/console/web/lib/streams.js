// Server-sent events, read with `fetch` because `EventSource` cannot send a token.
//
// Without TLS all tabs share six connections to a node. So only the tab that was used last keeps a stream open. Other
// visible tabs look in briefly now and then, and hidden ones not at all.

import { ApiError, BASE, request } from "./api.js";
import { visible, wait } from "./time.js";

const BRIEF_MS = 250;
export const PAUSE_MS = 2000;

/** A node sends something every 15 s. A stream that is silent for this long is opened again. */
const SILENT_MS = 40_000;

const channel = new BroadcastChannel(`rkv-streams ${BASE.pathname}`);
const turns = new EventTarget();
let hasTurn = false;

function takeTurn() {
  if (hasTurn || document.hidden) return;
  hasTurn = true;
  channel.postMessage(null);
  turns.dispatchEvent(new Event("change"));
}
channel.addEventListener("message", () => {
  hasTurn = false;
  turns.dispatchEvent(new Event("change"));
});
for (const name of ["focus", "pointerdown", "keydown"]) addEventListener(name, takeTurn);
takeTurn();

/** @typedef {{ event?: string, id?: string, data?: string }} Sent */

/** @param {Response} response @param {(sent: Sent) => boolean} hear @param {() => void} giveUp */
async function readEvents(response, hear, giveUp) {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  const next = () => {
    const timer = setTimeout(giveUp, SILENT_MS);
    return reader?.read().finally(() => clearTimeout(timer));
  };
  let rest = "";
  for (let piece = await next(); piece && !piece.done; piece = await next()) {
    const blocks = (rest + piece.value).split("\n\n");
    rest = blocks.pop() ?? "";
    for (const block of blocks) {
      const fields = block.split("\n").map((line) => line.split(/: ?(.*)/s));
      if (!hear(Object.fromEntries(fields))) return;
    }
  }
}

/**
 * Reads a stream until `hear` returns false, the stream ends, or this tab may not keep it. Returns when the next one may
 * be opened.
 * @param {Call} call @param {AbortSignal} signal @param {(sent: Sent) => boolean} hear
 */
export async function listen(call, signal, hear) {
  if (signal.aborted || document.hidden) return;
  const [end, isBrief] = [new AbortController(), !hasTurn];
  const stop = () => end.abort();
  signal.addEventListener("abort", stop, { signal: end.signal });
  turns.addEventListener("change", stop, { signal: end.signal });
  document.addEventListener("visibilitychange", stop, { signal: end.signal });
  /** @param {Response} response */
  const read = (response) => {
    if (isBrief) setTimeout(stop, BRIEF_MS);
    return readEvents(response, hear, stop);
  };
  try {
    await request({ ...call, seconds: 3600 }, read, { signal: end.signal, retries: 0 });
  } catch (error) {
    if (!end.signal.aborted) throw error;
  } finally {
    stop();
  }
  if (isBrief && !hasTurn) await wait(signal, PAUSE_MS, [[turns, "change"]]);
}

/**
 * Follows a live query until the signal ends, or until the node refuses it for good. `hear` gets each result that differs
 * from the one before, and `fail` each error.
 * @param {Call} call @param {AbortSignal} signal @param {(sent: Sent) => void} hear @param {(error: unknown) => void} fail
 */
export async function followLive(call, signal, hear, fail) {
  let [last, isRefused] = ["", false];
  /** @param {Sent} sent */
  const differing = (sent) => {
    const text = `${sent.event} ${sent.data}`;
    if (sent.event !== "result" && sent.event !== "refused") return sent.event !== "failed";
    if (text !== last) hear(sent);
    last = text;
    return true;
  };
  while (!isRefused && (await visible(signal))) {
    await listen(call, signal, differing).catch((error) => {
      [last, isRefused] = ["", error instanceof ApiError && error.status === 422];
      fail(error);
      return wait(signal, PAUSE_MS);
    });
    await wait(signal, 200);
  }
}
