// The rules on keys: their list, or one of them.

import { send } from "../../lib/api.js";
import { shownName, toText } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { fill, h, view } from "../../lib/dom.js";
import { dateTime, digits, size } from "../../lib/formats.js";
import { forAnyRules, forRoot, forRulesOf } from "../../lib/rights.js";
import { follow, link } from "../../lib/route.js";
import { following } from "../../ui/live.js";
import { asCommand, badge, button, commands, empty, facts, forbidden, notice, table } from "../../ui/parts.js";
import { settingsSection, shortSettings } from "../../ui/settings.js";
import { shortId } from "../machines/switch.js";
import { settingFields } from "./fields.js";
import { add, bringBack, change, readRule, remove, rollBack, startAgain, toggleWarning } from "./switch.js";
import { showViolations } from "./violations.js";

/** @param {Rule} rule */
function stateOf({ state, warn }) {
  const badges = [
    state === "failed" && badge("bad", "Failed"),
    state === "starting" && badge("warn", "Starting"),
    warn ? badge("warn", "Warns") : state === "active" && badge("good", "Active"),
  ];
  return h("div", "bar", badges);
}

/** @param {string} prefix */
const prefixOf = (prefix) => (prefix ? h("code", "key", shownName(prefix)) : "All keys");

/** @param {Rule} rule */
const moduleOf = ({ ready, module }) => (ready ? h("span", { title: module }, ready) : shortId(module));

/** @param {Rule} rule */
const changeOf = ({ time_ms: time, user }) => [
  dateTime(time),
  user && h("span", "hint written", ` by ${shownName(user)}`),
];

/** @param {string | undefined} text */
const remark = (text) => text && h("p", "hint written brief", text);

/** @param {Rule} rule */
const row = (rule) => [
  h("a", { href: link("rules", { name: rule.name }) }, h("strong", "", rule.name)),
  prefixOf(rule.prefix),
  [moduleOf(rule), shortSettings(rule.settings)],
  stateOf(rule),
  [digits(rule.refusals), remark(rule.last_refusal)],
  [changeOf(rule), remark(rule.message)],
];

/** Rules run in the calls of `main`. */
const failuresLink = () =>
  !forRoot() &&
  h("a", { class: "quiet", href: link("machines", { name: "main", tab: "failures" }) }, "Recent failures");

function list() {
  /** @type {import("../../lib/rule-calls.js").Edits} */
  const edits = [["keys", "1000"]];
  const example = calls.addRule("shop", { module: "quota", prefix: "shop/", edits, warn: false, message: "" });
  const heads = ["Rule", "Prefix", "Module and settings", "State", "Refusals", "Changed"];
  /** @param {Rule[]} rules */
  const draw = (rules) =>
    rules.length ? table("Rules", heads, rules.map(row)) : empty("No rules yet", commands([example]));
  return [
    h(
      "div",
      "bar spread",
      h(
        "p",
        "hint",
        "A rule can refuse any change of the keys below its prefix. Rules run in the order of their names.",
      ),
      h(
        "div",
        "bar",
        failuresLink(),
        button("Add a rule", () => add()),
      ),
    ),
    following((signal) => send(calls.rules(), { signal }), draw),
    asCommand(calls.rules()),
  ];
}

/** @param {Rule} rule */
function actions(rule) {
  const lacks = forRulesOf(rule.scope);
  return h(
    "div",
    "bar",
    button("Violations", () => showViolations(rule.name)),
    settingFields(rule.ready).length > 0 && button("Change", () => change(rule), { lacks }),
    button(rule.warn ? "Enforce" : "Only warn", () => toggleWarning(rule), { lacks }),
    rule.state === "failed" && button("Start again", () => startAgain(rule), { lacks }),
    rule.has_previous && button("Roll back", () => rollBack(rule), { lacks }),
    button("Remove", () => remove(rule), { kind: "destructive", lacks }),
    failuresLink(),
  );
}

/** @param {string} title @param {string | undefined} text */
const section = (title, text) => text && [h("h3", "", title), h("p", "written", text)];

/** @param {Rule} rule */
const details = (rule) => [
  h("div", "bar", h("h2", "data", rule.name), stateOf(rule)),
  rule.failure && notice("bad", `The rule has failed ${rule.failure}`),
  rule.state === "starting" && notice("plain", "It is reading the existing keys."),
  facts([
    ["Prefix", prefixOf(rule.prefix)],
    ["Module", moduleOf(rule)],
    ["May read", prefixOf(rule.scope)],
    [rule.warn ? "Refusals and warnings" : "Refusals", digits(rule.refusals)],
    ["Private pairs", size(rule.pair_bytes)],
    ["Changed", changeOf(rule)],
  ]),
  actions(rule),
  section("Message", rule.message),
  section("Last refusal", rule.last_refusal),
  settingsSection(rule.settings),
];

/** @param {string} name */
const gone = (name) =>
  empty(
    `There is no rule ${name}`,
    h("p", "", "If it was removed, a rollback brings it back."),
    button("Bring it back", () => bringBack(name)),
  );

/** @param {string} name */
const detail = (name) => [
  h("p", "", h("a", { href: link("rules") }, "‹ All rules")),
  following(
    (signal) => readRule(name, signal),
    (rule) => (rule ? details(rule) : gone(name)),
  ),
  asCommand(calls.rule(name)),
];

export const rulesScreen = () =>
  view("page", (signal) => {
    const lacks = forAnyRules();
    if (lacks) return forbidden(lacks, "see the rules");
    const place = h("div", "stack");
    follow(signal, ["name"], ({ name }) => fill(place, name ? detail(toText(name) ?? "") : list()));
    return place;
  });
