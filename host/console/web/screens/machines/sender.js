// A form that sends a command or a query, and shows the answer.

import { request } from "../../lib/api.js";
import { fromBlob } from "../../lib/bytes.js";
import { fill, h } from "../../lib/dom.js";
import { commands, foldedCommands, loading, notice, problem, valuesOf } from "../../ui/parts.js";
import { valueView } from "../../ui/value.js";

/** @param {Call} call @param {Bytes} answer */
function answerView(call, answer) {
  if (answer !== "null" && answer !== "") return [h("h3", "", "Answer"), valueView(answer, "Answer")];
  return call.isRead
    ? notice("plain", answer ? "The query has returned null." : "The answer is empty.")
    : notice("good", "The command has succeeded. It returns no value.");
}

/** @param {Child} fields @param {(values: Values) => Call} callOf May throw for values that make no sense. */
export function sender(fields, callOf) {
  const [lines, outcome] = [h("div", "commands"), h("div", { class: "stack", "aria-live": "polite" })];
  /**
   * A command of unknown outcome, which is sent again with the same idempotency key.
   * @type {Call | null}
   */
  let open = null;
  let isBusy = false;
  const build = () => callOf(valuesOf(element));
  const update = () => {
    open = null;
    // An answer belongs to the arguments that were sent.
    if (!isBusy) fill(outcome);
    try {
      fill(lines, element.matches(":valid") && commands([build()]));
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
      const sent = open;
      const answer = await request(sent, async (response) => fromBlob(await response.blob()));
      const hasChanged = open !== sent;
      fill(
        outcome,
        hasChanged && h("p", "hint", "For the arguments before your last change:"),
        answerView(sent, answer),
      );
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
    { class: "measure", input: update, submit },
    fields,
    h("div", "", h("button", { type: "submit", class: "primary" }, "Send")),
  );
  update();
  return [element, outcome, foldedCommands(lines)];
}
