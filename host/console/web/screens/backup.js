// Downloads a backup, unless it is too large for a browser.

import { lacksMajority, request } from "../lib/api.js";
import * as calls from "../lib/calls.js";
import { download, fill, h, patch, view } from "../lib/dom.js";
import { size } from "../lib/formats.js";
import { answering, onLook } from "../lib/monitor.js";
import { forRoot } from "../lib/rights.js";
import { button, commands, copyable, loading, notice, problem } from "../ui/parts.js";

/** A page has to hold a download in memory. */
export const MAX_DOWNLOAD = 256 << 20;

/** @param {number} bytes */
const tooLarge = (bytes) =>
  notice(
    "warn",
    `The backup has about ${size(bytes)}. A browser takes at most ${size(MAX_DOWNLOAD)}: use the command.`,
  );

export const backupScreen = () =>
  view("page narrow", (signal) => {
    const [offer, outcome, restore] = [h("div", "bar"), h("div", { class: "stack", "aria-live": "polite" }), h("div")];
    /** @param {string} name */
    const showRestore = (name) =>
      fill(restore, copyable(`rkvd restore ${name} --data-dir new --id 1`, "the restore command"));

    /** @param {Response} response */
    const save = async (response) => {
      const bytes = Number(response.headers.get("content-length"));
      if (bytes > MAX_DOWNLOAD) return tooLarge(bytes);
      const name = /filename="([\w.-]+)"/.exec(response.headers.get("content-disposition") ?? "")?.[1] ?? "backup.rkv";
      const file = await response.blob();
      download(name, [file]);
      showRestore(name);
      return notice("good", `Downloaded ${name}, ${size(file.size)}.`);
    };

    /** @param {boolean} isStale */
    const start = async (isStale) => {
      fill(outcome, loading("Writing the backup"));
      const staleOffer = [
        h("p", "", "This node can still write a backup of its own state. That may miss the latest writes."),
        button("Download a stale backup", () => start(true)),
        commands([calls.backup(true)]),
      ];
      fill(
        outcome,
        await request(calls.backup(isStale), save, { signal }).catch((error) => [
          problem(error),
          !isStale && lacksMajority(error) && staleOffer,
        ]),
      );
    };

    onLook(signal, () => {
      const bytes = Math.max(0, ...answering().map((it) => it.snapshot_bytes ?? 0));
      const lacks = forRoot();
      patch(
        offer,
        bytes > MAX_DOWNLOAD
          ? tooLarge(bytes)
          : button("Download backup", () => start(false), { kind: "primary", lacks }),
        lacks && h("span", "hint", `Needs ${lacks}`),
      );
    });
    showRestore("backup.rkv");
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
