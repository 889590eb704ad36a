// Downloads a backup, unless it is too large for a browser.

import { lacksMajority, request } from "../lib/api.js";
import * as calls from "../lib/calls.js";
import { download, fill, h, patch, view } from "../lib/dom.js";
import { size } from "../lib/formats.js";
import { answering, onLook } from "../lib/monitor.js";
import { once } from "../lib/once.js";
import { forRoot } from "../lib/rights.js";
import { route } from "../lib/route.js";
import { running } from "../lib/work.js";
import { tell } from "../ui/dialog.js";
import { button, commands, copyable, loading, notice, problem } from "../ui/parts.js";

/** A page has to hold a download in memory. */
export const MAX_DOWNLOAD = 256 << 20;

/** @param {number} bytes */
const tooLarge = (bytes) =>
  notice(
    "warn",
    `The backup has about ${size(bytes)}. A browser takes at most ${size(MAX_DOWNLOAD)}: use the command.`,
  );

/**
 * The newest download. It goes on while the user is on another screen.
 * @type {{ outcome: () => Child, name: string }}
 */
const last = { outcome: () => null, name: "backup.rkv" };
const progress = new EventTarget();

/** @param {() => Child} outcome */
function report(outcome) {
  last.outcome = outcome;
  progress.dispatchEvent(new Event("change"));
}

/** @param {Response} response @returns {Promise<() => Child>} */
async function save(response) {
  const bytes = Number(response.headers.get("content-length"));
  if (bytes > MAX_DOWNLOAD) return () => tooLarge(bytes);
  const file = await response.blob();
  last.name = /filename="([\w.-]+)"/.exec(response.headers.get("content-disposition") ?? "")?.[1] ?? "backup.rkv";
  download(last.name, [file]);
  const text = `Downloaded ${last.name}, ${size(file.size)}.`;
  return () => notice("good", text);
}

const staleOffer = () => [
  h("p", "", "This node can still write a backup of its own state. That may miss the latest writes."),
  button("Download a stale backup", () => start(true)),
  commands([calls.backup(true)]),
];

const start = once((/** @type {boolean} */ isStale) =>
  running("The backup is still being downloaded.", async (signal) => {
    report(() => loading("Writing the backup"));
    /** @type {() => Child} */
    const outcome = await request(calls.backup(isStale), save, { signal }).catch((error) => () => [
      problem(error),
      !isStale && lacksMajority(error) && staleOffer(),
    ]);
    report(signal.aborted ? () => null : outcome);
    if (route().screen !== "backup" && !signal.aborted) tell("Backup", outcome());
  }),
);

export const backupScreen = () =>
  view("page narrow", (signal) => {
    const [offer, outcome, restore] = [h("div", "bar"), h("div", { class: "stack", "aria-live": "polite" }), h("div")];
    const draw = () => {
      fill(outcome, last.outcome());
      fill(restore, copyable(`rkvd restore ${last.name} --data-dir new --id 1`, "the restore command"));
    };
    progress.addEventListener("change", draw, { signal });
    draw();
    onLook(signal, () => {
      const bytes = Math.max(0, ...answering().map((stats) => stats.snapshot_bytes ?? 0));
      const lacks = forRoot();
      patch(
        offer,
        bytes > MAX_DOWNLOAD
          ? tooLarge(bytes)
          : button("Download backup", () => start(false), { kind: "primary", lacks }),
        lacks && h("span", "hint", `Needs ${lacks}`),
      );
    });
    return [
      h(
        "section",
        "stack",
        h("h2", "", "Back up the cluster"),
        h(
          "p",
          "",
          "One file with the keys, all state machines, modules and users. It has every write that was acknowledged before. The cluster goes on serving.",
        ),
        notice(
          "warn",
          h("strong", "", "The file contains secrets: "),
          "all data, the hashes of passwords and tokens, and the private keys of the cluster's CAs. Keep it where only administrators can read it.",
        ),
        offer,
        outcome,
        commands([calls.backup(false)]),
      ),
      h(
        "section",
        "stack",
        h("h2", "", "Restore"),
        h(
          "p",
          "",
          "A restore makes a new cluster with one node. Start that node, then let the others join it with empty directories.",
        ),
        restore,
      ),
    ];
  });
