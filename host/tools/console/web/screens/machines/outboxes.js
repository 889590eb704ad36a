// The backlogs and dead letters of a service's outboxes.

import * as calls from "../../lib/calls.js";
import { h } from "../../lib/dom.js";
import { counted, dateTime, digits } from "../../lib/formats.js";
import { forFunction, forRoot } from "../../lib/rights.js";
import { ask } from "../../ui/ask.js";
import { badge, button, table } from "../../ui/parts.js";

/** @param {string} machine @param {string} outbox */
function retry(machine, outbox) {
  ask({
    title: `Retry the dead letters of ${outbox}`,
    content: h("p", "", "The earliest dead letters, up to 1,000, get all their attempts again."),
    calls: () => [calls.run(machine, `${outbox}_retry`, false, "{}")],
    submit: "Retry",
    done: ({ handled, dead }) =>
      `${counted(handled, "message")} will be delivered again.${dead ? ` Retry again for the other ${digits(dead)}.` : ""}`,
  });
}

/** @param {string} machine @param {Schema} schema @param {(query: Record<string, string>) => string} linkOf */
export function outboxesTable(machine, schema, linkOf) {
  /** @param {string} name */
  const row = (name) => {
    const { messages = 0, dead = 0, oldest_ms = null } = schema.backlogs[schema.tables[name]?.stored ?? name] ?? {};
    const lacks = forFunction(machine, `${name}_retry`, true);
    return [
      h("code", "", name),
      digits(messages),
      oldest_ms === null ? "" : dateTime(oldest_ms),
      h(
        "div",
        "bar",
        dead ? badge("bad", digits(dead)) : "0",
        dead > 0 && !forRoot() && h("a", { href: linkOf({ table: name, index: "dead" }) }, "Show"),
        dead > 0 && button("Retry…", () => retry(machine, name), { lacks, name: `Retry the dead letters of ${name}` }),
      ),
    ];
  };
  const names = Object.keys(schema.outboxes ?? {});
  return (
    names.length > 0 && table("Outboxes", ["Outbox", "#Backlog", "Oldest message", "Dead letters"], names.map(row))
  );
}
