// Shows the sign-in form or the console, as the session changes.

import { fill, h } from "./lib/dom.js";
import { session, start } from "./lib/session.js";
import { frame } from "./screens/frame.js";
import { signInScreen } from "./screens/sign-in.js";
import { button, problem } from "./ui/parts.js";

/** @type {{ user: string | null, element: HTMLElement } | null} */
let shown = null;

function show() {
  const [{ me }, before] = [session, shown];
  shown = me && { user: me.user, element: frame(me) };
  // If only the rights have changed, an open dialog stays.
  if (shown && before?.user === shown.user) before.element.replaceWith(shown.element);
  else fill(document.body, shown?.element ?? signInScreen());
}

async function begin() {
  try {
    await start();
  } catch (error) {
    fill(
      document.body,
      h("main", "alone", h("h1", "", "The console cannot start"), problem(error, button("Try again", begin))),
    );
    return;
  }
  session.addEventListener("change", show);
  show();
}

begin();
