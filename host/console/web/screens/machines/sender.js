// A form that sends a command or a query, and shows the answer.

import { request } from "../../lib/api.js";
import { fromBlob } from "../../lib/bytes.js";
import { fill, h } from "../../lib/dom.js";
import { commands, loading, problem, valuesOf } from "../../ui/parts.js";
import { valueView } from "../../ui/value.js";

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
    fields,
    h("div", "", h("button", { type: "submit", class: "primary" }, "Send")),
  );
  update();
  return [element, outcome, lines];
}
