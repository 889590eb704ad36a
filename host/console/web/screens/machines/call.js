// Sends a command or a query in the module's own encoding.

import { request, send } from "../../lib/api.js";
import { fromBlob, fromText } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { fill, h, view } from "../../lib/dom.js";
import { parseHex } from "../../lib/formats.js";
import { forCalls } from "../../lib/rights.js";
import { link } from "../../lib/route.js";
import { commands, forbidden, input, loadInto, loading, notice, problem, valuesOf } from "../../ui/parts.js";
import { valueView } from "../../ui/value.js";
import { isStore } from "./versions.js";

/**
 * Builds a tab if the user may call the machine.
 * @param {string} machine @param {(isStore: boolean) => Child} build
 */
export const forCallers = (machine, build) =>
  view("", (signal) => {
    const content = h("div", "stack");
    loadInto(content, signal, async () => {
      /** @type {Overview} */
      const { active } = await send(calls.overview(machine), { signal });
      const lacks = forCalls(machine, isStore(active));
      return lacks ? forbidden(lacks, `call ${machine}`) : build(isStore(active));
    });
    return content;
  });

/** @param {string} machine */
function form(machine) {
  const [lines, outcome] = [h("div", "commands"), h("div", { class: "stack", "aria-live": "polite" })];
  /**
   * A command of unknown outcome, which is sent again with the same idempotency key.
   * @type {Call | null}
   */
  let open = null;
  let isBusy = false;
  const build = () => {
    const { kind, encoding, body } = valuesOf(element);
    return (kind === "command" ? calls.command : calls.query)(
      machine,
      encoding === "hex" ? parseHex(body) : fromText(body),
    );
  };
  const update = () => {
    open = null;
    try {
      fill(lines, valuesOf(element).body && commands([build()]));
    } catch {
      fill(lines);
    }
  };
  /** @param {Event} event */
  const submit = async (event) => {
    event.preventDefault();
    if (isBusy) return;
    isBusy = true;
    fill(outcome, loading("Sending"));
    try {
      open ??= build();
      const answer = await request(open, async (response) => fromBlob(await response.blob()));
      fill(outcome, h("h3", "", "Answer"), valueView(answer, "Answer"));
      open = null;
    } catch (error) {
      if (!open?.inDoubt) open = null;
      fill(
        outcome,
        problem(error),
        open && h("p", "", "Send it again unchanged within a minute to learn the outcome. It takes effect only once."),
      );
    }
    isBusy = false;
  };
  const element = h(
    "form",
    { input: update, submit },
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
    h("div", "", h("button", { type: "submit", class: "primary" }, "Send")),
  );
  return [element, outcome, lines];
}

/** @param {string} machine */
export const callTab = (machine) =>
  forCallers(machine, (hasKeys) => [
    hasKeys &&
      machine === "main" &&
      notice(
        "plain",
        "This is the key-value store, whose messages are protobuf. ",
        h("a", { href: link("keys") }, "Keys"),
        " is the easier way.",
      ),
    form(machine),
  ]);
