//! The routes of keys, transactions, leases and the history.

use super::{history, keys, leases, lists, txn};
use crate::http::common::route::Names;
use crate::http::common::routing::{KEYS, ROOT, Routes, USER, routes};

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
        list_keys: GET "/keys" KEYS, LIST => lists::list: "Lists keys or folders, with values on request; or searches, counts or watches them";
        set_keys: POST "/keys" KEYS, &[] => keys::write_all, takes::<serde_json::Value>: "Sets several keys, all or none";
        get_key: GET "/keys/{key}" KEYS, READ => keys::read: "Reads a key, waits until it changes, or watches it";
        set_key: POST "/keys/{key}" KEYS, &["val"] => keys::write, bytes: "Sets a key";
        put_key: PUT "/keys/{key}" KEYS, &["ttl", "lease"] => keys::put, if_match, if_none_match, bytes: "Sets a key if a condition holds";
        add_to_key: PATCH "/keys/{key}" KEYS, &["add"] => keys::add: "Adds to the number that a key has";
        delete_key: DELETE "/keys/{key}" KEYS, &[] => keys::delete, if_match, if_none_match: "Deletes a key";
        get_key_singular: GET "/key/{key}" KEYS, READ => keys::read: "Reads a key, waits until it changes, or watches it";
        set_key_singular: POST "/key/{key}" KEYS, &["val"] => keys::write, bytes: "Sets a key";
        delete_key_singular: DELETE "/key/{key}" KEYS, &[] => keys::delete, if_match, if_none_match: "Deletes a key";
        run_transaction: POST "/txn" KEYS, &[] => txn::execute, takes::<serde_json::Value>: "Compares, and then does one list of operations or the other";
        list_leases: GET "/leases" KEYS, &["after", "limit", "details"] => leases::list: "Lists the ids of leases, or their times and numbers of keys";
        grant_lease: POST "/leases" KEYS, &["ttl", "id"] => leases::grant: "Creates a lease";
        get_lease: GET "/leases/{id}" KEYS, &[] => leases::inspect: "Shows a lease and its keys";
        renew_lease: PUT "/leases/{id}" KEYS, &["ttl"] => leases::keep_alive: "Renews a lease";
        revoke_lease: DELETE "/leases/{id}" KEYS, &[] => leases::revoke: "Ends a lease and deletes its keys";
        get_history: GET "/history" USER, &[] => history::status: "Shows which revisions can be read";
        list_key_changes: GET "/history/changes" KEYS, CHANGES => history::changes: "Lists the versions and deletions of a key, newest first";
        limit_history: PUT "/history" ROOT, &["max_changes", "max_bytes"] => history::limit: "Sets how much history is kept";
        compact_history: POST "/history/compact" ROOT, &["revision"] => history::compact: "Forgets the history before a revision";
    }
}
