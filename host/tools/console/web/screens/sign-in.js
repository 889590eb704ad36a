// The form for a password or a token.

import { ApiError, BASE } from "../lib/api.js";
import { fill, h, view } from "../lib/dom.js";
import { session, signIn, signInWithToken } from "../lib/session.js";
import { unfinished } from "../lib/work.js";
import { actionForm, input, valuesOf } from "../ui/form.js";
import { button, loading, notice, problem } from "../ui/parts.js";

/** @param {boolean} withToken @param {() => void} other */
function form(withToken, other) {
  const outcome = h("div", { "aria-live": "polite" });
  /** @returns {Promise<undefined>} */
  const submit = async () => {
    const { user, password, token } = valuesOf(element);
    fill(outcome, loading("Signing in"));
    try {
      await (withToken ? signInWithToken(token.trim()) : signIn(user, password));
    } catch (error) {
      const wrong = withToken
        ? "The token is wrong, has expired, or was revoked."
        : "The user or the password is wrong.";
      fill(outcome, problem(error instanceof ApiError && error.status === 401 ? new Error(wrong) : error));
    }
  };
  const fields = withToken
    ? [input({ name: "token", label: "Token", type: "password", required: true })]
    : [
        input({ name: "user", label: "User", required: true }),
        input({ name: "password", label: "Password", type: "password", required: true }),
      ];
  const buttons = [
    h("button", { type: "submit", class: "primary" }, "Sign in"),
    button(withToken ? "Use a password" : "Use a token", other, { kind: "quiet" }),
  ];
  const element = actionForm({}, submit, fields, outcome, h("div", "bar", buttons));
  const inputs = element.querySelectorAll("input");
  if (!withToken) [inputs[0].autocomplete, inputs[1].autocomplete] = ["username", "current-password"];
  setTimeout(() => inputs[0].focus());
  return element;
}

export function signInScreen() {
  document.title = "Sign in · rkv";
  const place = h("div");
  /** @param {boolean} withToken @returns {void} */
  const show = (withToken) =>
    fill(
      place,
      form(withToken, () => show(!withToken)),
    );
  show(false);
  const isExposed =
    !isSecureContext &&
    notice("warn", "This connection is not encrypted: others in the network can read the password.");
  const hint =
    session.isPermanent &&
    h("p", "hint", "The first password of root is in the data directory of the first node, in client/root.password.");
  return view("", () =>
    h(
      "main",
      "alone",
      h("h1", "", h("img", { src: "icon.svg", alt: "", width: 24, height: 24 }), "Sign in to rkv"),
      h("p", "hint", BASE.host),
      session.notice && notice("plain", session.notice),
      unfinished().length > 0 && notice("plain", "Your unfinished work returns if you sign in as the same user."),
      isExposed,
      place,
      hint,
    ),
  );
}
