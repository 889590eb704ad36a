// Sends a command or a query: by a form if the module has tables, or else in its own encoding.

import { send } from "../../lib/api.js";
import { fromText } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { h, view } from "../../lib/dom.js";
import { parseHex } from "../../lib/formats.js";
import { forCalls, forFunction } from "../../lib/rights.js";
import { link } from "../../lib/route.js";
import { hasTables } from "../../lib/schema.js";
import { forbidden, input, loadInto, notice } from "../../ui/parts.js";
import { functions } from "./functions.js";
import { sender } from "./sender.js";
import { isStore } from "./switch.js";

/**
 * Builds a tab if the user may call the machine. `ofService` takes the place of `build` for a module with tables, and needs
 * only the right to one of its functions.
 * @param {string} machine @param {(isStore: boolean) => Child} build @param {typeof functions} [ofService]
 */
export const forCallers = (machine, build, ofService) =>
  view("", (signal) => {
    const content = h("div", "stack");
    loadInto(content, signal, async () => {
      /** @type {Overview} */
      const { active } = await send(calls.overview(machine), { signal });
      if (ofService && hasTables(active) && !forFunction(machine)) return ofService(machine, signal);
      const lacks = forCalls(machine, isStore(active));
      return lacks ? forbidden(lacks, `call ${machine}`) : build(isStore(active));
    });
    return content;
  });

/** @param {string} machine */
function form(machine) {
  const fields = [
    h(
      "div",
      "bar",
      input({
        name: "kind",
        label: "Kind",
        options: [
          ["query", "Query: changes nothing"],
          ["command", "Command: changes the state"],
        ],
      }),
      input({
        name: "encoding",
        label: "Written as",
        options: [
          ["text", "Text"],
          ["hex", "Hex"],
        ],
      }),
    ),
    input({
      name: "body",
      label: "Message",
      type: "textarea",
      required: true,
      hint: "In the encoding of the module, often JSON.",
    }),
  ];
  return sender(fields, ({ kind, encoding, body }) =>
    (kind === "command" ? calls.command : calls.query)(machine, encoding === "hex" ? parseHex(body) : fromText(body)),
  );
}

/** @param {string} machine */
export const callTab = (machine) =>
  forCallers(
    machine,
    (hasKeys) => [
      hasKeys &&
        machine === "main" &&
        notice(
          "plain",
          "This is the key-value store, whose messages are protobuf. ",
          h("a", { href: link("keys") }, "Keys"),
          " is the easier way.",
        ),
      form(machine),
    ],
    functions,
  );
