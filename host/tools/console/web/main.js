// Shows the sign-in form or the console, as the session changes.

import { fill, h } from "./lib/dom.js";
import { session, start } from "./lib/session.js";
import { discardWork } from "./lib/work.js";
import { frame } from "./screens/frame.js";
import { signInScreen } from "./screens/sign-in.js";
import { parkDialogs } from "./ui/dialog.js";
import { button, problem } from "./ui/parts.js";

/** @type {HTMLElement | null} */
let shown = null;

/**
 * Whose the unfinished work is. Null until somebody has signed in.
 * @type {string | null}
 */
let owner = null;

function show() {
  const [{ me }, before] = [session, shown];
  if (me?.user && owner && me.user !== owner) discardWork();
  owner = me?.user ?? owner;
  parkDialogs(!me);
  shown = me ? frame(me) : signInScreen();
  if (before) before.replaceWith(shown);
  else fill(document.body, shown);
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
