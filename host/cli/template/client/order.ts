import { OutcomeUnknown, RequestFailed } from "./api.js";
import { callNodes, type RkvNodes, type RkvRequest } from "./http.js";

const MAX_WAITING = 10_000;

/**
 * Returns a function that sends a command. The commands of a person are applied in the order of these calls. A batch cannot
 * replace the waiting: its failed commands are repeated independently, and could then overtake each other.
 */
function inOrder(nodes: RkvNodes, ordered: boolean | undefined): (request: RkvRequest) => Promise<unknown> {
  const isPerson = (token: string | null): boolean =>
    token ? token.split(".").length === 3 : "document" in globalThis;
  /** Resolves when all commands so far have ended. */
  let last: Promise<void> = Promise.resolve();
  /** The commands that were called since the last obstacle. It stops those that are still waiting. */
  let run: { obstacle?: Error } = {};
  let open = 0;
  return async (request) => {
    const [before, own, waiting] = [last, run, open++];
    const turn = (token: string | null): Promise<Error | undefined> | undefined => {
      if (waiting === 0 || !(ordered ?? isPerson(token))) return undefined;
      if (waiting >= MAX_WAITING) return Promise.resolve(notSent(`${waiting} earlier commands are waiting`));
      return before.then(() => own.obstacle);
    };
    const sent = callNodes(nodes, { ...request, turn }).catch((error) => {
      if (run === own && isObstacle(error))
        [own.obstacle, run] = [notSent(`an earlier one has failed: ${error.message}`), {}];
      throw error;
    });
    last = Promise.allSettled([before, sent]).then(() => {});
    return sent.finally(() => open--);
  };
}

const notSent = (reason: string): Error => new RequestFailed("not_sent", `the command was not sent: ${reason}`);

/** A command that may still run could overtake the next one. In an outage, each would wait for its whole time limit. */
const isObstacle = (error: Error): boolean =>
  error instanceof OutcomeUnknown ||
  (error instanceof RequestFailed && ["unavailable", "no_leader", "no_quorum"].includes(error.code));

export { inOrder };
