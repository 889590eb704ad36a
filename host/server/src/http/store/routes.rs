//! The routes of keys, transactions, leases, the history and rules.

use std::collections::BTreeMap;

use rkv_api::rules::{Rule, RuleOutcome, SettingEdits, Violations};
use rkv_api::store::{
    KeyCount, KeyHistory, KeyName, KeyPage, Lease, LeaseDetails, LeasePage, SizePage, StoreHistory,
    Txn, TxnResult,
};

use super::{browse, history, keys, leases, lists, rules, txn};
use crate::http::common::route::Names;
use crate::http::common::routing::{KEYS, ROOT, RULES, Routes, USER, routes};

const LIST: Names = &[
    "prefix",
    "after",
    "limit",
    "values",
    "revision",
    "watch",
    "consistency",
    "key",
    "delimiter",
    "search",
    "in",
    "count",
    "preview",
];
const CHANGES: Names = &["key", "before", "limit", "preview", "consistency"];
const READ: Names = &["after", "wait", "watch", "consistency"];

pub(in crate::http) fn add(routes: &mut Routes) {
    routes! { routes:
        list_keys: GET "/keys" KEYS, LIST => lists::list, returns::<KeyPage>, returns::<Vec<KeyName>>, returns::<KeyCount>, returns_lines, returns_events: "Lists keys or folders, with values on request; or searches, counts or watches them";
        set_keys: POST "/keys" KEYS, &[] => keys::write_all, takes::<BTreeMap<String, String>>, redirects, returns_nothing: "Sets several keys, all or none";
        get_key: GET "/keys/{key}" KEYS, READ => keys::read, etag, returns_bytes, returns_events, not_modified: "Reads a key, waits until it changes, or watches it";
        set_key: POST "/keys/{key}" KEYS, &["val"] => keys::write, bytes, redirects, returns_nothing: "Sets a key";
        put_key: PUT "/keys/{key}" KEYS, &["ttl", "lease"] => keys::put, if_match, if_none_match, bytes, etag, returns_text: "Sets a key if a condition holds";
        add_to_key: PATCH "/keys/{key}" KEYS, &["add"] => keys::add, etag, returns_text: "Adds to the number that a key has";
        delete_key: DELETE "/keys/{key}" KEYS, &[] => keys::delete, if_match, if_none_match, redirects, returns_nothing: "Deletes a key";
        get_key_singular: GET "/key/{key}" KEYS, READ => keys::read, etag, returns_bytes, returns_events, not_modified: "Reads a key, waits until it changes, or watches it";
        set_key_singular: POST "/key/{key}" KEYS, &["val"] => keys::write, bytes, redirects, returns_nothing: "Sets a key";
        delete_key_singular: DELETE "/key/{key}" KEYS, &[] => keys::delete, if_match, if_none_match, redirects, returns_nothing: "Deletes a key";
        list_sizes: GET "/sizes" KEYS, &["prefix", "delimiter", "after", "consistency"] => browse::sizes, returns::<SizePage>: "Sums the keys and bytes of each folder below a prefix";
        run_transaction: POST "/txn" KEYS, &[] => txn::execute, takes::<Txn>, returns::<TxnResult>: "Compares, and then does one list of operations or the other";
        list_leases: GET "/leases" KEYS, &["after", "limit", "details"] => leases::list, returns::<LeasePage>, returns::<Vec<String>>: "Lists the ids of leases, or their times and numbers of keys";
        grant_lease: POST "/leases" KEYS, &["ttl", "id"] => leases::grant, returns::<Lease>: "Creates a lease";
        get_lease: GET "/leases/{id}" KEYS, &[] => leases::inspect, returns::<LeaseDetails>: "Shows a lease and its keys";
        renew_lease: PUT "/leases/{id}" KEYS, &["ttl"] => leases::keep_alive, returns::<Lease>: "Renews a lease";
        revoke_lease: DELETE "/leases/{id}" KEYS, &[] => leases::revoke, returns_nothing: "Ends a lease and deletes its keys";
        get_history: GET "/history" USER, &[] => history::status, returns::<StoreHistory>: "Shows which revisions can be read";
        list_key_changes: GET "/history/changes" KEYS, CHANGES => history::changes, returns::<KeyHistory>: "Lists the versions and deletions of a key, newest first";
        limit_history: PUT "/history" ROOT, &["max_changes", "max_bytes"] => history::limit, returns_nothing: "Sets how much history is kept";
        compact_history: POST "/history/compact" ROOT, &["revision"] => history::compact, returns_nothing: "Forgets the history before a revision";
        list_rules: GET "/rules" RULES, &[] => rules::list, returns::<Vec<Rule>>: "Lists the rules on keys";
        get_rule: GET "/rules/{name}" RULES, &[] => rules::show, returns::<Rule>: "Shows a rule";
        put_rule: PUT "/rules/{name}" RULES, &["module", "prefix", "warn", "message", "check"] => rules::put, by_leader, takes::<SettingEdits>, creates::<RuleOutcome>, returns::<RuleOutcome>: "Adds a rule, or replaces its module and all its settings";
        change_rule: PATCH "/rules/{name}" RULES, &["module", "warn", "message", "check"] => rules::patch, by_leader, takes::<SettingEdits>, returns::<RuleOutcome>: "Changes some settings of a rule, its module, or whether it only warns";
        remove_rule: DELETE "/rules/{name}" RULES, &[] => rules::remove, by_leader, returns::<RuleOutcome>: "Removes a rule";
        roll_back_rule: POST "/rules/{name}/rollback" RULES, &[] => rules::roll_back, by_leader, returns::<RuleOutcome>: "Returns to the previous version of a rule";
        list_violations: GET "/rules/{name}/violations" RULES, &["limit"] => rules::violations, returns::<Violations>: "Lists the existing keys that a rule would refuse";
    }
}
