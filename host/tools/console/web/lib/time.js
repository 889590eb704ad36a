// Waiting. Each wait also ends when its signal is aborted.

/**
 * Until one of these events, or until the time is over.
 * @param {AbortSignal} signal @param {number} ms @param {[EventTarget, string][]} events
 */
export function wait(signal, ms, events = []) {
  return new Promise((resolve) => {
    const over = new AbortController();
    const end = () => {
      clearTimeout(timer);
      over.abort();
      resolve(undefined);
    };
    const timer = setTimeout(end, ms);
    signal.addEventListener("abort", end, { signal: over.signal });
    for (const [target, name] of events) target.addEventListener(name, end, { signal: over.signal });
    if (signal.aborted) end();
  });
}

/**
 * Whether to go on. A hidden tab waits here, so that it costs the node nothing.
 * @param {AbortSignal} signal
 */
export async function visible(signal) {
  while (document.hidden && !signal.aborted) await wait(signal, 60_000, [[document, "visibilitychange"]]);
  return !signal.aborted;
}

/**
 * Does something now and then again and again.
 * @param {AbortSignal} signal @param {number} ms @param {() => unknown} work
 */
export async function every(signal, ms, work) {
  for (let goesOn = true; goesOn; goesOn = await visible(signal)) {
    const began = performance.now();
    await work();
    await wait(signal, Math.max(ms / 4, ms - (performance.now() - began)));
  }
}

/**
 * Reads something now, and again after each `change` event of `source`. Between two reads it pauses `factor` times as long as the
 * first has taken, unless a `write` event reports the user's own change. A read that returns false has failed, and is repeated.
 * @param {AbortSignal} signal @param {EventTarget} source @param {() => Promise<boolean>} read
 */
export async function refresh(signal, source, read, factor = 10) {
  const heard = new Set();
  for (const name of ["change", "write"]) source.addEventListener(name, () => heard.add(name), { signal });
  do {
    const began = performance.now();
    heard.clear();
    const isDone = await read();
    const [least, most] = isDone ? [100, 30_000] : [1000, 5000];
    const pause = Math.min(most, Math.max(least, factor * (performance.now() - began)));
    if (!heard.has("write")) await wait(signal, pause, [[source, "write"]]);
    while (isDone && !heard.has("change") && !signal.aborted) await wait(signal, 60_000, [[source, "change"]]);
  } while (await visible(signal));
}
