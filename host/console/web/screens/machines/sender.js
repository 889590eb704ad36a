// A form that sends a command or a query, and shows the answer.

import { ApiError, request } from "../../lib/api.js";
import { fromBlob, fromText } from "../../lib/bytes.js";
import { fill, h, patch, view } from "../../lib/dom.js";
import { followLive } from "../../lib/streams.js";
import { badge, commands, foldedCommands, loading, notice, problem, valuesOf } from "../../ui/parts.js";
import { valueView } from "../../ui/value.js";

/** @param {Call} call @param {Bytes} answer */
function answerView(call, answer) {
  if (answer !== "null" && answer !== "") return [h("h3", "", "Answer"), valueView(answer, "Answer")];
  return call.isRead
    ? notice("plain", answer ? "The query has returned null." : "The answer is empty.")
    : notice("good", "The command has succeeded. It returns no value.");
}

/**
 * The outcome of a service's query, which follows the changes of the service.
 * @param {Call} call @param {Child} first
 */
const liveOutcome = (call, first) =>
  view("stack", (signal, element) => {
    const [state, content] = [h("div"), h("div", "stack", first)];
    // A screen reader would otherwise read every new result.
    element.ariaLive = "off";
    /** @param {import("../../lib/streams.js").Sent} sent */
    const hear = ({ event, data = "" }) => {
      patch(state, badge("good", "Live"));
      const refusal = event === "refused" && JSON.parse(data);
      const detail = refusal && `refused: ${refusal.message} (code ${refusal.code})`;
      const error = refusal && new ApiError({ detail, code: "refused", data: refusal.data });
      fill(content, error ? problem(error) : answerView(call, fromText(data)));
    };
    /** @param {unknown} error */
    const fail = (error) =>
      patch(state, notice("warn", "This answer does not update: ", error instanceof Error && error.message));
    followLive({ ...call, query: { watch: true } }, signal, hear, fail);
    return [content, state];
  });

/**
 * @param {Child} fields @param {(values: Values) => Call} callOf May throw for values that make no sense.
 * @param {boolean} isLive Whether the calls are queries of a service.
 */
export function sender(fields, callOf, isLive = false) {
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
        isLive ? liveOutcome(sent, answerView(sent, answer)) : answerView(sent, answer),
      );
      open = null;
    } catch (error) {
      // Code 1 means wrong arguments. Any other refusal can end with a change of the rows.
      const refused = isLive && error instanceof ApiError && (error.moduleCode ?? 1) !== 1 && open;
      if (!open?.inDoubt) open = null;
      fill(
        outcome,
        refused ? liveOutcome(refused, problem(error)) : problem(error),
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
