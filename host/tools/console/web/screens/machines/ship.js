// From a file to the active module: upload, compile on each node, check and dry run, activate.

import { send } from "../../lib/api.js";
import * as calls from "../../lib/calls.js";
import { chooseFile, fill, h, patch, view } from "../../lib/dom.js";
import { counted, digits, size } from "../../lib/formats.js";
import { once } from "../../lib/once.js";
import { adviceFor } from "../../lib/remedies.js";
import { forRight } from "../../lib/rights.js";
import { follow, go } from "../../lib/route.js";
import { visible, wait } from "../../lib/time.js";
import { running } from "../../lib/work.js";
import { ask } from "../../ui/ask.js";
import { tell } from "../../ui/dialog.js";
import { following } from "../../ui/live.js";
import {
  asCommand,
  badge,
  button,
  commands,
  copyable,
  forbidden,
  loading,
  notice,
  problem,
  table,
  toast,
} from "../../ui/parts.js";
import { ACCEPT, clientWarnings, planOf, planView } from "./plan.js";
import { afterSwitch, isStore, moduleName, shortId } from "./switch.js";
import { jobsTable } from "./tables.js";

/** @param {string} title @param {Child[]} content */
const step = (title, ...content) => h("li", "", h("h3", "", title), h("div", "stack", content));

/** @param {string} machine */
function dropZone(machine) {
  const outcome = h("div", { class: "stack", "aria-live": "polite" });
  const upload = once(async (/** @type {File} */ file) => {
    fill(outcome, loading(`Uploading and checking ${file.name}, ${size(file.size)}`));
    try {
      const { module } = await running(`${file.name} is still being uploaded.`, () => send(calls.upload(file)));
      const place = { name: machine, tab: "ship", module };
      fill(outcome, commands([calls.upload(file)]));
      if (zone.isConnected) go("machines", place);
      else toast(`${file.name} is uploaded. Versions lists it, under the modules.`);
    } catch (error) {
      if (zone.isConnected) fill(outcome, problem(error), commands([calls.upload(file)]));
      else tell(`Upload ${file.name}`, problem(error));
    }
  });
  /** @param {DragEvent} event */
  const drag = (event) => {
    event.preventDefault();
    zone.classList.toggle("over", event.type === "dragover");
    const file = event.type === "drop" && event.dataTransfer?.files[0];
    if (file) upload(file);
  };
  const zone = h(
    "div",
    { class: "drop", dragover: drag, dragleave: drag, drop: drag },
    h("p", "", "Drop a .wasm file here: a component, or what cargo builds. Nothing is activated yet."),
    button("Choose a file", () => chooseFile(upload)),
  );
  return [zone, outcome];
}

/** @param {Overview["nodes"][0]} node @param {string} module */
function compileState({ id, reachable, ready, compiling, failed }, module) {
  /** @type {[Tone, string]} */
  let state = ["plain", "waiting for it"];
  if (!reachable) state = ["bad", "no answer"];
  else if (ready.includes(module)) state = ["good", "compiled"];
  else if (failed[module]) state = ["bad", `failed: ${failed[module]}`];
  else if (compiling.includes(module)) state = ["warn", "compiling"];
  return badge(state[0], `Node ${id}: ${state[1]}`);
}

/**
 * The node writes bytes that are no text as `\xNN`.
 * @param {string} text
 */
const result = (text) =>
  /^\\x\w\w/.test(text) ? ["accepted, with a binary answer ", h("code", "hint", text)] : h("code", "", text);

/** @param {FunctionReport} report */
function functionRow({ name, calls, differences, failures, example }) {
  let verdict = calls ? badge("good", "No difference") : badge("plain", "Not tried");
  if (differences) verdict = badge("warn", counted(differences, "difference"));
  if (failures) verdict = badge("bad", counted(failures, "new failure"));
  const shown = example && [
    example.call && h("p", "", h("code", "hint", example.call)),
    h("p", "", `${example.what} ${example.place ?? ""}`),
    h("p", "", h("code", "", example.new), " instead of ", h("code", "", example.old)),
  ];
  return [h("code", "", name), digits(calls), verdict, shown];
}

/**
 * The node's reasons to stop. A refused state and a plan are shown in their own ways.
 * @param {DryRun | null} tried
 */
const objections = (tried) => (tried?.stops ?? []).filter((it) => it.kind !== "state" && it.kind !== "plan");

/** @param {DryRun | null} tried */
const objectionNotices = (tried) =>
  objections(tried).map((it) => notice("bad", `The leader refuses it, because ${it.text}.`));

/** @param {NonNullable<DryRun["store"]>} store */
function storeView({ parts, existing, logged }) {
  const others = parts.filter((it) => it.result !== "works");
  const rows = others.map((it) => [it.name, it.result, it.detail ?? ""]);
  return [
    h("p", "", `Tried as a store: ${parts.length - others.length} of ${counted(parts.length, "part")} work.`),
    others.length > 0 && table("Parts of the store", ["Part", "Result", "Finding"], rows),
    logged && h("p", "", "It has logged ", h("code", "", logged)),
    h("p", "", `Prefixes tried with an existing key: ${existing.tried}. Code for other prefixes has not run.`),
    ...existing.refused.map((it) => notice("warn", it)),
  ];
}

/** @param {string} report */
const checkView = (report) =>
  h("details", "commands", h("summary", "", "The check for determinism"), copyable(report, "the check"));

/** @param {DryRun} tried @returns {Child} */
function findings(tried) {
  const {
    accepted,
    reason,
    remedy,
    state_bytes: bytes,
    elapsed_ms: ms,
    state_changed: changed,
    replay,
    tables,
    probes = [],
    store,
    way_back: wayBack,
  } = tried;
  if (!accepted) {
    const advice = adviceFor(remedy).map((it) => h("p", "", it));
    return notice("bad", h("p", "", h("strong", "", "It does not take over the state: "), reason), advice);
  }
  const warnings = [
    changed &&
      "It writes another state than it has read, under the same schema. If a type has changed, raise the schema and convert the state.",
    replay?.state_differs && "The same commands lead to another state, under the same schema.",
    replay?.refusals_change_state && "Commands that it refuses change its state, and that is not undone.",
    replay?.reason && `Not all commands were tried: ${replay.reason}`,
    store?.reason && `Not all was tried: ${store.reason}`,
    wayBack?.reason && `A plain rollback will not work: ${wayBack.reason}`,
    ...(replay?.warnings ?? []),
  ];
  const { commands: count = 0, differences = 0, first = [], functions = [] } = replay ?? {};
  const worstFirst = [...functions].sort(
    (a, b) => b.failures - a.failures || b.differences - a.differences || b.calls - a.calls,
  );
  const rows = first.map((it) => [it.index, it.what, result(it.old), result(it.new)]);
  return [
    h(
      "p",
      "",
      objections(tried).length > 0 ? badge("bad", "Stopped") : badge("good", "Accepted"),
      ` It takes over the state of ${size(bytes)} in ${digits(ms)} ms. Writes wait about that long at the switch.`,
    ),
    objectionNotices(tried),
    store && storeView(store),
    tables && [planView(tables), clientWarnings(tables), jobsTable(tables.jobs)],
    count === 0 && h("p", "hint", "The log has no recent commands to compare."),
    count > 0 &&
      h(
        "p",
        "",
        differences ? badge("warn", counted(differences, "difference")) : badge("good", "No difference"),
        ` in the last ${counted(count, "command")}, run by both modules on a copy.`,
      ),
    functions.length > 0
      ? table("Functions", ["Function", "#Calls", "Result", "Example"], worstFirst.map(functionRow))
      : [
          differences > 0 && table("Differences", ["#Log entry", "Part", "Active module", "New module"], rows),
          differences > first.length && h("p", "hint", `and ${digits(differences - first.length)} more`),
        ],
    probes.length > 0 && table("Queries and timers", ["Kind", "#Calls", "Result", "Example"], probes.map(functionRow)),
    wayBack?.works && h("p", "hint", "A plain rollback works on the state that the dry run has left."),
    warnings.map((it) => it && notice("warn", it)),
  ];
}

/**
 * `seen` is what the dry run has compared with.
 * @param {string} machine @param {Module} module @param {Overview} seen @param {DryRun | null} tried
 */
async function activate(machine, module, seen, tried) {
  const plan = await planOf(machine, seen.active, module.module);
  /** @type {[string, string][]} */
  const options = [
    ["state", "The present state"],
    ["snapshot", "The last snapshot and the commands since, if the active module is broken"],
    [
      "reset",
      machine === "main"
        ? "An empty state, without keys. The present one is kept"
        : "An empty state. The present one is kept",
    ],
  ];
  const old = seen.active
    ? `${seen.active.name} ${seen.active.version} (${seen.active.module.slice(0, 12)})`
    : "no module";
  const losesStore = machine === "main" && isStore(seen.active) && !isStore(module.description);
  ask({
    title: `Activate ${moduleName(module)} (${module.module.slice(0, 12)})`,
    content: [
      h(
        "p",
        "",
        `The leader tries it again. It then replaces ${old} in ${machine}, on every node at the same log entry. If another module was activated meanwhile, nothing happens.`,
      ),
      objectionNotices(tried),
      tried?.accepted === false &&
        !plan &&
        notice("warn", "The dry run has shown that it cannot take over the present state."),
      losesStore &&
        notice(
          "warn",
          "It is no key-value store, so requests for keys will fail. To run it beside the keys, add a state machine instead.",
        ),
    ],
    fields: [{ name: "start", label: "It starts with", options }, ACCEPT],
    preview: ({ start }) => start !== "reset" && plan,
    calls: (values) => [calls.activate(machine, module.module, seen.active?.module, values)],
    submit: "Activate",
    isDangerous: Boolean(tried?.stops.length),
    typed: ({ start, confirm }) => (start === "reset" || confirm ? machine : ""),
    done: (switched) =>
      afterSwitch(moduleName(module), switched).finally(() => go("machines", { name: machine, tab: "versions" })),
  });
}

/**
 * The last step. A dry run says nothing about a module that was activated after it.
 * @param {string} machine @param {Module} module @param {Overview} seen @param {DryRun | null} tried
 */
function activation(machine, module, seen, tried) {
  /** @param {AbortSignal} signal @returns {Promise<Activation | null>} */
  const read = async (signal) => (await send(calls.overview(machine), { signal })).active;
  return following(read, (active) => {
    if (active?.module === module.module) return h("p", "", "This module is active already.");
    if (active?.module !== seen.active?.module)
      return notice("warn", "Another module has been activated since the dry run. Run it again.");
    return h(
      "div",
      "",
      button("Activate…", () => activate(machine, module, seen, tried), { kind: "primary" }),
    );
  });
}

/** @param {string} machine @param {Module} module @param {HTMLElement} last Gets the last step. */
const dryRun = (machine, module, last) =>
  view("stack", (signal, element) => {
    const again = () => h("div", "", button("Run it again", run));
    const run = async () => {
      fill(element, loading());
      fill(last);
      try {
        /** @type {Overview} */
        const seen = await send(calls.overview(machine), { signal });
        const answer = send(calls.dryRun(machine, module.module), { signal });
        const [found, tried] = await Promise.all([answer.then(findings, problem), answer.catch(() => null)]);
        if (signal.aborted) return;
        fill(last, activation(machine, module, seen, tried));
        fill(element, found, tried?.check && checkView(tried.check), again());
      } catch (error) {
        fill(element, problem(error), again());
      }
    };
    run();
    return loading();
  });

/** @param {string} machine @param {string} id */
const steps = (machine, id) =>
  view("", (signal) => {
    const [title, nodes, tried, last] = [
      h("p"),
      h("div", { class: "bar", role: "status" }, loading()),
      h("div", "stack", h("p", "hint", "Waits for a node that has compiled it.")),
      h("div"),
    ];
    /** @type {Module} */
    let module = { module: id, size: 0, description: null };
    const watchNodes = async () => {
      for (
        let hasTried = false, isDone = false;
        !isDone && (await visible(signal));
        await wait(signal, hasTried ? 1000 : 300)
      ) {
        try {
          /** @type {[Overview, Module[]]} */
          const [overview, modules] = await Promise.all([
            send(calls.overview(machine), { signal }),
            send(calls.modules(), { signal }),
          ]);
          module = modules.find((it) => it.module === id) ?? module;
          patch(
            title,
            module.size
              ? [h("strong", "", moduleName(module)), " ", shortId(id), ` · ${size(module.size)}`]
              : "The cluster has no module with this id.",
          );
          patch(
            nodes,
            overview.nodes.map((it) => compileState(it, id)),
          );
          isDone = module.description !== null && overview.nodes.every((it) => it.ready.includes(id));
          if (module.description && !hasTried && !signal.aborted) fill(tried, dryRun(machine, module, last));
          hasTried ||= module.description !== null;
        } catch (error) {
          patch(nodes, problem(error));
        }
      }
    };
    watchNodes();
    return h(
      "ol",
      "steps",
      step("Compile on each node", title, nodes),
      step("Check and dry run", tried, asCommand(calls.dryRun(machine, id))),
      step("Activate", last),
    );
  });

/** @param {string} machine */
export const shipTab = (machine) =>
  view("stack", (signal) => {
    const lacks = forRight("modules");
    if (lacks) return forbidden(lacks, "ship modules");
    const rest = h("div");
    follow(signal, ["module"], ({ module }) => fill(rest, module && steps(machine, module)));
    return [dropZone(machine), rest];
  });
