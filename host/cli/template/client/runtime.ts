import type { CommandOptions, LiveOptions, Options, QueryOptions } from "./api.js";
import { batcherOf } from "./batch.js";
import { callNodes, nodesOf, randomKey } from "./http.js";
import { decoder, type Shape, stringify } from "./json.js";
import { liveOf, updatesOf } from "./live.js";
import { inOrder } from "./order.js";
import { pagesOf, type RkvPagesOptions } from "./pages.js";

interface Described {
  machine: string;
  commands: [method: string, name: string, result: Shape][];
  queries: [method: string, name: string, result: Shape][];
  types: Record<string, Shape>;
}

function clientOf(options: Options, described: Described): object {
  const nodes = nodesOf(options, options.machine ?? described.machine);
  const requestOf = batcherOf(nodes, options.batch ?? true);
  const decode = decoder(described.types);
  const methods = (all: Described["queries"], make: (name: string, shape: Shape) => unknown): object =>
    Object.fromEntries(all.map(([method, name, shape]) => [method, make(name, shape)]));

  function clientFor(subject: string | null): object {
    const { connection, subscribe } = liveOf(nodes, options, subject);
    const source = (name: string, shape: Shape) => subscribe(name, (value) => decode(shape, value));
    const send = inOrder(nodes, subject === null ? options.ordered : false);
    return {
      commands: methods(described.commands, (name, shape) => async (args: unknown, own: CommandOptions = {}) => {
        const [body, key] = [stringify(args ?? {}), own.idempotencyKey ?? randomKey()];
        return decode(shape, await send(requestOf({ kind: "commands", name, search: "", body, subject, key })));
      }),
      queries: methods(described.queries, (name, shape) => async (args: unknown, own: QueryOptions = {}) => {
        const [body, search] = [stringify(args ?? {}), own.consistency ? `?consistency=${own.consistency}` : ""];
        return decode(shape, await callNodes(nodes, requestOf({ kind: "queries", name, search, body, subject })));
      }),
      live: methods(
        described.queries,
        (name, shape) =>
          (args: unknown, own: LiveOptions = {}) =>
            updatesOf(source(name, shape), args, own, options.timeoutMs),
      ),
      pages: methods(
        described.queries,
        (name, shape) => (args: object, own: RkvPagesOptions<unknown>) => pagesOf(source(name, shape), args, own),
      ),
      connection,
      as(user: string): object {
        // Otherwise a missing id would act with all the rights of the backend.
        if (typeof user !== "string" || !user) throw new TypeError("`as` takes the id of a user, as a string");
        return clientFor(user);
      },
    };
  }
  return clientFor(null);
}

export { clientOf };
