// Shows the sign-in form or the console, as the session changes.

import { fill, h } from "./lib/dom.js";
import { session, start } from "./lib/session.js";
import { frame } from "./screens/frame.js";
import { signInScreen } from "./screens/sign-in.js";
import { button, problem } from "./ui/parts.js";

function show() {
  fill(document.body, session.me ? frame(session.me) : signInScreen());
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
