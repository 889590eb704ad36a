// What the user has typed or begun, and has not finished. It belongs to the user, not to a screen: it outlasts a visit to
// another screen, a change of rights and an expired sign-in. Whatever would end it asks first.

/**
 * Says what would be lost, if anything.
 * @typedef {() => string | false | (string | false)[]} Loss
 */

/** @type {Set<Loss>} */
const losses = new Set();

/** Fires `discard` when all of it is to end. */
export const work = new EventTarget();

/** @param {Loss} loss @param {AbortSignal} [signal] */
export function hold(loss, signal) {
  losses.add(loss);
  signal?.addEventListener("abort", () => losses.delete(loss));
}

/** One sentence for each piece. */
export const unfinished = () => [...new Set([...losses].flatMap((loss) => loss()).flatMap((text) => text || []))];

export const discardWork = () => work.dispatchEvent(new Event("discard"));

/**
 * Runs something that goes on when its screen is left.
 * @template T
 * @param {string} loss @param {(signal: AbortSignal) => Promise<T>} run
 */
export async function running(loss, run) {
  const life = new AbortController();
  hold(() => loss, life.signal);
  work.addEventListener("discard", () => life.abort(), { signal: life.signal });
  try {
    return await run(life.signal);
  } finally {
    life.abort();
  }
}

/**
 * A place for typed text, in memory only.
 * @template T
 * @param {(kept: T, name: string) => string | false} lossOf @returns {Map<string, T>}
 */
export function shelf(lossOf) {
  const all = new Map();
  hold(() => [...all].map(([name, kept]) => lossOf(kept, name)));
  work.addEventListener("discard", () => all.clear());
  return all;
}

addEventListener("beforeunload", (event) => {
  if (unfinished().length) event.preventDefault();
});
