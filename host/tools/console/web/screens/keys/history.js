// The versions of a key, each with what it has changed.

import { send } from "../../lib/api.js";
import { entryOf } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { fill, h, view } from "../../lib/dom.js";
import { size } from "../../lib/formats.js";
import { forKey } from "../../lib/rights.js";
import { asCommand, button, empty, loading } from "../../ui/parts.js";
import { diffView, valueView } from "../../ui/value.js";
import { reviewSave } from "./save.js";
import { isStale, readProblem } from "./state.js";

const PAGE = 20;

/** Versions whose diff is open at first. */
const OPEN = 3;

/** @param {Changes["changes"][0]} change @param {Changes["changes"][0] | undefined} before @param {Entry | null} present @param {boolean} isOpen */
function version(change, before, present, isOpen) {
  const { key, value, revision, lease, version: number } = entryOf(change);
  const isPut = change.type === "put";
  const what = !isPut ? "deleted" : number === 1 ? "created" : `version ${number}`;
  const revert = () => reviewSave(key, value, present, { title: `Revert to revision ${revision}`, lease });
  const content = h("div", "stack");
  // Made when it is opened: values can be large.
  const toggle = () =>
    fill(
      content,
      before || number === 1
        ? diffView(before ? entryOf(before).value : "", value)
        : isPut && valueView(value, `Revision ${revision}`),
      isPut &&
        revision !== present?.revision &&
        h(
          "div",
          "",
          button("Revert to this", revert, {
            lacks: forKey(key, "read", "write"),
            name: `Revert to this: revision ${revision}`,
          }),
        ),
    );
  const facts = [what, isPut && size(value.length), revision === present?.revision && "current"]
    .filter(Boolean)
    .join(" · ");
  return h(
    "details",
    { class: "version", open: isOpen, toggle },
    h("summary", "", h("strong", "", `Revision ${revision}`), h("span", "hint", ` ${facts}`)),
    content,
  );
}

/** @param {Bytes} key @param {Entry | null} present */
export const historyOf = (key, present) =>
  view("stack", (signal) => {
    const [list, end] = [h("div"), h("div")];
    /** @param {number} [before] */
    const load = async (before) => {
      fill(end, loading());
      try {
        /** @type {Changes} */
        const {
          changes,
          more,
          oldest_revision: oldest,
        } = await send(calls.history(key, { before, limit: PAGE + 1 }, isStale()), { signal });
        // The last one is there for the diff of the one before it, and begins the next page.
        const listed = more && changes.length > 1 ? changes.slice(0, -1) : changes;
        list.append(...listed.map((it, at) => version(it, changes[at + 1], present, !before && at < OPEN)));
        const forgotten = oldest > 1 && `The store has forgotten the changes before revision ${oldest}. `;
        if (more)
          fill(
            end,
            button("Older versions", () => load(listed.at(-1)?.revision)),
          );
        else
          fill(
            end,
            !list.children.length && empty("The history has nothing of this key"),
            h("p", "hint", forgotten, "The store records neither the time nor the author of a change."),
          );
      } catch (error) {
        fill(
          end,
          readProblem(error, () => load(before)),
        );
      }
    };
    load();
    return [list, end, asCommand(calls.history(key, {}, isStale()))];
  });
