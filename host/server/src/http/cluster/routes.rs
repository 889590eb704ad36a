//! The routes of members, health, users and the console.

use super::{
    backup, certificates, console, health, join, members, metrics, status, tokens, users, whoami,
};
use crate::http::common::route::Names;
use crate::http::common::routing::{MEMBERS, NOTHING, ROOT, Routes, USER, routes};

const RANGE: Names = &["key", "prefix", "access"];

pub(in crate::http) fn add(routes: &mut Routes) {
    routes! { routes:
        log_in: POST "/login" NOTHING, &[] => users::log_in, takes::<serde_json::Value>: "Returns a token for a user and its password";
        whoami: GET "/whoami" USER, &[] => whoami::whoami, by_member: "Tells who the caller is, and what it may do";
        get_auth: GET "/auth" NOTHING, &[] => users::status, by_member: "Tells whether requests need rights";
        set_auth: PUT "/auth" ROOT, &["enabled"] => users::enable, if_match: "Turns authentication on or off";
        list_users: GET "/users" ROOT, &[] => users::list, by_member: "Lists the users";
        add_user: POST "/users/{name}" ROOT, &[] => users::add, text, if_match: "Adds a user with a password";
        set_password: PUT "/users/{name}" ROOT, &[] => users::set_password, text, if_match: "Sets the password of a user";
        delete_user: DELETE "/users/{name}" ROOT, &[] => users::delete, if_match: "Deletes a user";
        add_certificate: POST "/users/{name}/certificate" ROOT, &[] => certificates::certify: "Makes a certificate for a user";
        revoke_certificates: DELETE "/users/{name}/certificate" ROOT, &[] => certificates::revoke, if_match: "Revokes all certificates that the cluster has made for a user";
        grant_role: PUT "/users/{name}/roles/{role}" ROOT, &[] => users::grant_role, if_match: "Gives a role to a user";
        revoke_role: DELETE "/users/{name}/roles/{role}" ROOT, &[] => users::revoke_role, if_match: "Takes a role from a user";
        list_roles: GET "/roles" ROOT, &[] => users::roles, by_member: "Lists the roles";
        add_role: POST "/roles/{name}" ROOT, &[] => users::add_role, if_match: "Adds a role";
        delete_role: DELETE "/roles/{name}" ROOT, &[] => users::delete_role, if_match: "Deletes a role";
        grant_keys: PUT "/roles/{name}/keys" ROOT, RANGE => users::grant, if_match: "Lets a role read or write keys";
        revoke_keys: DELETE "/roles/{name}/keys" ROOT, RANGE => users::revoke, if_match: "Takes a range of keys from a role";
        grant_right: PUT "/roles/{name}/rights/{right}" ROOT, &["machine", "only", "prefix"] => users::allow, if_match: "Gives a right to a role";
        revoke_right: DELETE "/roles/{name}/rights/{right}" ROOT, &["machine", "only", "prefix"] => users::forbid, if_match: "Takes a right from a role";
        list_tokens: GET "/tokens" USER, &[] => tokens::list, by_member: "Lists the tokens";
        add_token: POST "/tokens" USER, &["user", "name", "ttl"] => tokens::add, if_match, if_none_match: "Makes a token for a program";
        revoke_tokens: DELETE "/tokens" USER, &["user", "name"] => tokens::end, if_match: "Ends tokens of a user";
        get_ca_certificates: GET "/ca.crt" NOTHING, &[] => certificates::authority, by_member: "Returns the certificates of the cluster's authorities";
        get_ca_rotation: GET "/ca" ROOT, &[] => certificates::status, by_member: "Tells how far the rotation of the authorities is";
        prepare_ca: POST "/ca/prepare" ROOT, &[] => certificates::prepare, by_leader: "Makes new authorities, and trusts them beside the old ones";
        switch_ca: POST "/ca/switch" ROOT, &[] => certificates::switch, by_leader: "Lets the new authorities sign";
        finish_ca: POST "/ca/finish" ROOT, &[] => certificates::finish, by_leader: "Ends the trust in the old authorities";
        invite: POST "/invitations" MEMBERS, &[] => join::invite: "Invites a node into a cluster with certificates";
        join: POST "/join" NOTHING, &[] => join::accept, takes::<serde_json::Value>: "Gives a node that was invited what it needs to join";
        add_node: POST "/nodes/{id}" MEMBERS, &["addr"] => members::add, by_leader: "Adds a node, or makes it a voter";
        remove_node: DELETE "/nodes/{id}" MEMBERS, &["addr", "force"] => members::remove, by_leader: "Removes a node";
        add_node_singular: POST "/node/{id}" MEMBERS, &["addr"] => members::add, by_leader: "Adds a node, or makes it a voter";
        remove_node_singular: DELETE "/node/{id}" MEMBERS, &["addr", "force"] => members::remove, by_leader: "Removes a node";
        leave: DELETE "/join/{id}" MEMBERS, &["addr", "force"] => members::remove, by_leader: "Removes a node";
        transfer_leadership: POST "/leader" MEMBERS, &["id"] => members::transfer_leadership, by_leader: "Transfers leadership";
        finish_upgrade: POST "/upgrade" ROOT, &[] => members::finish_upgrade, by_leader: "Finishes an upgrade: older versions cannot be members any more";
        get_health: GET "/health" NOTHING, &["serializable", "exclude"] => status::health: "Tells whether the node works";
        list_servers: GET "/servers" USER, &[] => status::servers, by_member: "Lists the members";
        get_stats: GET "/stats" USER, &["scope"] => status::stats: "Returns figures of the node or of all members";
        get_role: GET "/state" NOTHING, &[] => status::state: "Returns the role of the node";
        get_liveness: GET "/livez" NOTHING, &["verbose", "exclude"] => health::live: "Tells whether a restart would help";
        get_readiness: GET "/readyz" NOTHING, &["verbose", "exclude"] => health::ready: "Tells whether the node can serve requests";
        get_liveness_check: GET "/livez/{check}" NOTHING, &["verbose"] => health::live_check: "Answers one check of /livez";
        get_readiness_check: GET "/readyz/{check}" NOTHING, &["verbose"] => health::ready_check: "Answers one check of /readyz";
        get_metrics: GET "/metrics" USER, &[] => metrics::scrape: "Returns metrics for Prometheus";
        get_backup: GET "/backup" ROOT, &["consistency", "kept"] => backup::backup: "Returns a new backup of the cluster, or one that the node has kept";
        get_log: GET "/log" ROOT, &["after", "archived", "faults"] => backup::log: "Returns committed log entries, for an archive";
        welcome: GET "/" NOTHING, &[] => console::welcome: "Tells what this is, and leads a browser to the console";
        redirect_to_console: GET "/console" NOTHING, &[] => console::add_slash: "Leads to the console";
        get_console: GET "/console/" NOTHING, &[] => console::page: "Returns the page of the console";
        get_console_file: GET "/console/{file}" NOTHING, &[] => console::file: "Returns a file of the console";
    }
}
