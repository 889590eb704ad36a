// Where the user is. It is in the fragment, so the console works below any path.

import { queryText, unpercent } from "./bytes.js";

/** @returns {{ screen: string, query: Record<string, Bytes | undefined> }} */
export function route() {
  const [, screen, query] = /^#?\/?([^?]*)\??(.*)$/s.exec(location.hash) ?? ["", "", ""];
  const pairs = query.split("&").map((pair) => pair.split(/=(.*)/s));
  return { screen, query: Object.fromEntries(pairs.map(([name, value]) => [name, unpercent(value ?? "")])) };
}

/** @param {string} screen @param {Query} query */
export const link = (screen, query = {}) => `#/${screen}${queryText(query)}`;

/** @param {string} screen @param {Query} query */
export function go(screen, query = {}) {
  location.hash = link(screen, query);
}

/**
 * Calls `show` now, and whenever one of these parameters changes within the screen.
 * @param {AbortSignal} signal @param {string[]} names @param {(query: Record<string, Bytes | undefined>) => void} show
 */
export function follow(signal, names, show) {
  const { screen } = route();
  let last = "";
  const check = () => {
    const now = route();
    const chosen = JSON.stringify(names.map((name) => now.query[name]));
    if (now.screen !== screen || chosen === last) return;
    last = chosen;
    show(now.query);
  };
  addEventListener("hashchange", check, { signal });
  check();
}
