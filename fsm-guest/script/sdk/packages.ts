// The bundle of a script's npm packages runs between these two functions.

import { exemptGlobals } from "./freeze.ts";
import { setLoading } from "./globals.ts";

let wasLoading = false;
let globals: string[] = [];

export function begin(): void {
  wasLoading = setLoading(true);
  globals = Object.getOwnPropertyNames(globalThis);
}

export function end(): void {
  setLoading(wasLoading);
  exemptGlobals(Object.getOwnPropertyNames(globalThis).filter((it) => !globals.includes(it)));
}
