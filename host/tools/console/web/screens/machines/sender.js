// A form that sends a command or a query, and shows the answer.

import { ApiError, request } from "../../lib/api.js";
import { fromBlob, fromText } from "../../lib/bytes.js";
import { readAgain } from "../../lib/current.js";
import { fill, h, patch, view } from "../../lib/dom.js";
import { parseJson } from "../../lib/exact.js";
import { followLive } from "../../lib/streams.js";
import { running, shelf } from "../../lib/work.js";
import { tell } from "../../ui/dialog.js";
import { actionForm, setValues, valuesOf } from "../../ui/form.js";
import { freshness } from "../../ui/live.js";
import { commands, foldedCommands, loading, notice, problem } from "../../ui/parts.js";
import { valueView } from "../../ui/value.js";

/**
 * `open` is a command of unknown outcome, which is sent again with the same idempotency key.
 * @typedef {{ values: Values, isUnsent: boolean, open: Call | null }} Typed
 */

/** What each form has. */
const forms = shelf(
  (/** @type {Typed} */ { isUnsent }, name) => isUnsent && `What you have typed for ${name} is not sent.`,
);

const REPEAT = "Send it again unchanged within a minute to learn the outcome. It takes effect only once.";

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
    const [age, state, content] = [freshness(signal), h("div"), h("div", "stack", first)];
    // A screen reader would otherwise read every new result.
    element.ariaLive = "off";
    /** @param {import("../../lib/streams.js").Sent} sent */
    const hear = ({ event, data = "" }) => {
      age.confirm();
      fill(state, age.element);
      const refusal = event === "refused" && parseJson(data);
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
 * Sends a call, and returns what shows its outcome.
 * @param {Call} call @param {() => boolean} isLive
 */
async function outcomeOf(call, isLive) {
  try {
    const answer = await request(call, async (response) => fromBlob(await response.blob()));
    const shown = answerView(call, answer);
    return { isDone: true, content: isLive() ? liveOutcome(call, shown) : shown };
  } catch (error) {
    // Code 1 means wrong arguments. Any other refusal can end with a change of the rows.
    const isRefusal = error instanceof ApiError && (error.moduleCode ?? 1) !== 1;
    const shown = isRefusal && isLive() ? liveOutcome(call, problem(error)) : problem(error);
    return { isDone: false, content: [shown, call.inDoubt && h("p", "", REPEAT)] };
  }
}

/**
 * @param {string} name What it calls. @param {Child} fields
 * @param {(values: Values) => Call} callOf May throw for values that make no sense.
 * @param {boolean} isLive Whether the calls are queries of a service.
 */
export function sender(name, fields, callOf, isLive = false) {
  const [lines, outcome] = [h("div", "commands"), h("div", { class: "stack", "aria-live": "polite" })];
  const typed = forms.get(name) ?? { values: {}, isUnsent: false, open: null };
  forms.set(name, typed);
  let isBusy = false;
  const showCommands = () => {
    try {
      fill(lines, form.matches(":valid") && commands([callOf(valuesOf(form))]));
    } catch {
      fill(lines);
    }
  };
  const input = () => {
    Object.assign(typed, { values: valuesOf(form), isUnsent: true, open: null });
    // An answer belongs to the arguments that were sent.
    if (!isBusy) fill(outcome);
    showCommands();
  };
  /** @param {Call} call */
  const transmit = async (call) => {
    [typed.open, isBusy] = [call, true];
    fill(outcome, loading("Sending"));
    const { isDone, content } = await running(`The call of ${name} has no answer yet.`, () =>
      outcomeOf(call, () => isLive && form.isConnected),
    );
    const hasChanged = typed.open !== call;
    isBusy = false;
    if (!hasChanged)
      Object.assign(typed, { isUnsent: !isDone && !call.isRead, open: !isDone && call.inDoubt ? call : null });
    if (!call.isRead) readAgain();
    if (form.isConnected)
      fill(outcome, hasChanged && h("p", "hint", "For the arguments before your last change:"), content);
    else if (!call.isRead) tell(`The call of ${name}`, content);
    return isDone && !call.isRead && !hasChanged;
  };
  const submit = async () => {
    try {
      return await transmit(typed.open ?? callOf(valuesOf(form)));
    } catch (error) {
      fill(outcome, problem(error));
    }
  };
  const send = h("div", "", h("button", { type: "submit", class: "primary" }, "Send"));
  const form = actionForm({ class: "measure", input }, submit, fields, send);
  setValues(form, typed.values);
  if (typed.open?.inDoubt) fill(outcome, notice("warn", `The outcome of the last call is unknown. ${REPEAT}`));
  showCommands();
  return [form, outcome, foldedCommands(lines)];
}
