// The schedules of a service, with their last and next runs.

import { h } from "../../lib/dom.js";
import { badge, table } from "../../ui/parts.js";

/** A run that is this late waits for something. The node names only the first timers that have failed. */
const LATE_MS = 60_000;

/** @param {string | null} time */
const utc = (time) => (time ? `${time.slice(0, 19).replace("T", " ")} UTC` : "Never");

/** @param {Schema} schema */
export function schedulesTable({ schedules = {}, time_ms: now }) {
  const rows = Object.entries(schedules).map(([name, { cron, last, next, failing }]) => {
    const isLate = next !== null && Date.parse(next) < now - LATE_MS;
    const state = failing ? badge("bad", "Failing") : isLate ? badge("warn", "Overdue") : badge("good", "On time");
    return [h("code", "", name), h("code", "", cron), utc(last), utc(next), state];
  });
  return rows.length > 0 && table("Schedules", ["Schedule", "Cron, in UTC", "Last run", "Next run", "State"], rows);
}
