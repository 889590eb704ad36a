// Whether the cluster is well, what is wrong, and its nodes.

import { ApiError, BASE, request } from "../lib/api.js";
import * as calls from "../lib/calls.js";
import { h, patch, view } from "../lib/dom.js";
import { counted, digits, size } from "../lib/formats.js";
import { failedChecks, findings, leader, missingMajority, verdict } from "../lib/health.js";
import { KEPT_MS, lagOf, look, monitor, onLook } from "../lib/monitor.js";
import { forRight, forRoot } from "../lib/rights.js";
import { session } from "../lib/session.js";
import { quoted } from "../lib/shell.js";
import { ask } from "../ui/ask.js";
import { showOnce, tell } from "../ui/dialog.js";
import { graph } from "../ui/graph.js";
import { asCommand, badge, button, copyable, notice, problem, table } from "../ui/parts.js";
import { activity } from "./activity.js";

/** @param {number} id */
function transfer(id) {
  ask({
    title: `Make node ${id} the leader`,
    content: h("p", "", "Writes pause for a moment, and none is lost."),
    calls: () => [calls.transferLeadership(id)],
    submit: "Transfer leadership",
    done: () => look().then(() => `Node ${id} leads.`),
  });
}

/** @param {number} id */
function remove(id) {
  const member = monitor.members.find((it) => it.id === id);
  if (!member) return;
  ask({
    title: `Remove node ${id}`,
    content: h(
      "p",
      "",
      `The node at ${member.http_addr} leaves the cluster. Its id cannot be used again. Stop its process afterwards.`,
    ),
    calls: () => [calls.removeNode(member)],
    submit: "Remove node",
    isDangerous: true,
    typed: `node ${id}`,
    done: () => look().then(() => `Node ${id} is removed.`),
  });
}

async function addNode() {
  const noCertificates = (/** @type {unknown} */ error) => !(error instanceof ApiError && error.code === "invitation");
  if (await request(calls.authority(), async () => true).catch(noCertificates)) {
    ask({
      title: "Invite a node",
      content: h(
        "p",
        "",
        "An invitation lets one node join within 30 minutes. That node gets all data and the keys of the CAs.",
      ),
      calls: () => [calls.invite()],
      submit: "Create invitation",
      done: ({ join }) =>
        showOnce(
          "Invitation",
          join,
          "Start the new node with an unused --id, an empty directory, and this after --join:",
        ),
    });
    return;
  }
  tell("Add a node", joining(monitor.members.find(({ id }) => id === leader()?.id)?.http_addr ?? "HOST:PORT"));
}

/**
 * How a node joins a cluster without certificates of its own.
 * @param {string} address The leader's.
 */
function joining(address) {
  const isLocal = /^(https?:\/\/)?(127\.[\d.]+|\[::1\]|([\w.-]+\.)?localhost):/.test(address);
  const hasTls = address.startsWith("https://") || (BASE.protocol === "https:" && BASE.pathname === "/");
  const isOpen = !isLocal && !(hasTls && session.me?.user);
  const host = isLocal ? "127.0.0.1" : "HOST";
  const words = [
    `rkvd --id NEW_ID --raft-addr ${host}:RAFT_PORT --server-addr ${host}:HTTP_PORT --join ${quoted(address)}`,
    session.me?.user && "--join-token-file FILE",
    isOpen && "--insecure",
  ];
  return [
    h(
      "p",
      "",
      "This cluster has no certificates, so a node needs no invitation. Start it with an empty directory, its own addresses, and an id that was never used:",
    ),
    copyable(words.filter(Boolean).join(" "), "the command"),
    session.me?.user && h("p", "hint", "The file has a token with the right members."),
    hasTls && h("p", "hint", "Add the flags for TLS that the other nodes have."),
    isOpen &&
      notice(
        "warn",
        "--insecure lets it serve other hosts without TLS and authentication. Use it only in a network that you trust.",
      ),
  ];
}

/** @param {Stats | null} stats */
function roleOf(stats) {
  if (!stats) return badge("bad", "No answer");
  const role =
    stats.id === leader()?.id ? "Leader" : stats.state === "Leader" ? "Leader without majority" : stats.state;
  return failedChecks(stats).length ? badge("warn", `${role}, not ready`) : badge("good", role);
}

/** @param {NodeStats} node @returns {Child[]} */
function row({ id, stats }) {
  const lacks = forRight("members") ?? (missingMajority() && "a majority of the nodes");
  const { resident_bytes: memory = 0, disk_bytes: disk = 0, disk_free_bytes: free = 0 } = stats?.resources ?? {};
  const canLead = stats?.voters.includes(id) && leader() && leader()?.id !== id;
  return [
    [h("strong", "", id), id === monitor.own && h("span", "hint", " this node")],
    roleOf(stats),
    h("code", "", monitor.members.find((it) => it.id === id)?.http_addr),
    stats ? digits(lagOf(stats)) : "–",
    disk ? `${size(free)} of ${size(disk)}` : "–",
    memory ? size(memory) : "–",
    stats?.version ?? "–",
    [
      canLead && button("Make leader", () => transfer(id), { kind: "quiet", lacks, name: `Make leader: node ${id}` }),
      button("Remove", () => remove(id), { kind: "quiet destructive", lacks, name: `Remove node ${id}` }),
    ],
  ];
}

function graphs() {
  const { samples } = monitor;
  const age = Date.now() - (samples[0]?.time ?? Date.now());
  const span = [2 * 60_000, 5 * 60_000].find((ms) => ms > age) ?? KEPT_MS;
  /** @param {string} title @param {string} unit @param {"requests" | "errors" | "p99" | "lag"} name */
  const of = (title, unit, name) =>
    graph(
      title,
      unit,
      samples.map((it) => [it.time, it[name]]),
      span,
    );
  return [
    of("Requests", "per s", "requests"),
    of("Errors", "per s", "errors"),
    of("Latency, p99", "ms", "p99"),
    of("Highest lag", "entries", "lag"),
  ];
}

/** @param {import("../lib/health.js").Finding} finding */
const findingBox = ({ tone, nodes, what, remedy }) =>
  notice(
    tone,
    h(
      "p",
      "",
      h(
        "strong",
        "",
        `${tone === "bad" ? "Failure" : "Warning"} on ${nodes.length > 1 ? "nodes" : "node"} ${nodes.join(", ")}. `,
      ),
      what,
    ),
    remedy && h("p", "", remedy),
  );

/** @param {Outage} outage */
const outageBox = ({ steps }) =>
  notice(
    "bad",
    steps.map(({ text, command }) => [
      h("p", "", text, command ? ":" : "."),
      command && copyable(command, "the command"),
    ]),
  );

export const clusterScreen = () =>
  view("page", (signal) => {
    const [sentence, summary, found] = [h("div", { role: "status" }), h("p", "hint"), h("div", "stack")];
    const [nodes, lines] = [h("div"), h("div", "graphs")];
    onLook(signal, () => {
      const { tone, sentence: text } = verdict();
      const head = leader();
      patch(sentence, h("h2", `verdict ${tone}`, text));
      patch(
        summary,
        monitor.nodes.length > 0 && counted(monitor.nodes.length, "node"),
        head && ` · node ${head.id} leads in term ${head.term}`,
      );
      const boxes = [monitor.outage && outageBox(monitor.outage), findings().map(findingBox)];
      patch(found, monitor.error ? problem(monitor.error) : boxes);
      patch(
        nodes,
        table(
          "Nodes",
          ["Node", "Role", "Address", "#Lag", "#Free disk", "#Memory", "Version", ""],
          monitor.nodes.map(row),
        ),
      );
      patch(lines, graphs());
      for (const part of [summary, nodes]) part.classList.toggle("outdated", Boolean(monitor.error));
    });
    return [
      h("div", "", sentence, summary),
      found,
      h(
        "section",
        "stack",
        h("div", "bar spread", h("h2", "", "Nodes"), button("Add a node", addNode, { lacks: forRight("members") })),
        nodes,
        asCommand(calls.clusterStats()),
      ),
      h(
        "section",
        "stack",
        h(
          "div",
          "bar spread",
          h("h2", "", "Load"),
          h("span", "hint", "Of all nodes, measured while this page is open"),
        ),
        lines,
      ),
      !forRoot() && activity(),
    ];
  });
