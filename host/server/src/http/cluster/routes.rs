//! The routes of members, health, users and the console.

use axum::http::StatusCode;
use rkv_api::access::{
    AuthStatus, CaRotation, Login, Me, NewToken, Role, Token, User, UserCertificate,
};
use rkv_api::cluster::activity::Activity;
use rkv_api::cluster::{ClusterStats, Invitation, Leadership, Member, NodeStats, Upgrade};

use super::{
    backup, certificates, console, health, join, members, metrics, status, tokens, users, whoami,
};
use crate::http::common::route::{Names, Route};
use crate::http::common::routing::{MEMBERS, NOTHING, ROOT, Routes, USER, routes};

const RANGE: Names = &["key", "prefix", "access"];

pub(in crate::http) fn add(routes: &mut Routes) {
    routes! { routes:
        log_in: POST "/login" NOTHING, &[] => users::log_in, takes::<Login>, returns::<NewToken>: "Returns a token for a user and its password";
        whoami: GET "/whoami" USER, &[] => whoami::whoami, by_member, returns::<Me>: "Tells who the caller is, and what it may do";
        get_auth: GET "/auth" NOTHING, &[] => users::status, by_member, returns::<AuthStatus>: "Tells whether requests need rights";
        set_auth: PUT "/auth" ROOT, &["enabled"] => users::enable, if_match, returns_nothing: "Turns authentication on or off";
        list_users: GET "/users" ROOT, &[] => users::list, by_member, returns::<Vec<User>>: "Lists the users";
        add_user: POST "/users/{name}" ROOT, &[] => users::add, bytes, if_match, returns_nothing: "Adds a user with a password";
        set_password: PUT "/users/{name}" ROOT, &[] => users::set_password, bytes, if_match, returns_nothing: "Sets the password of a user";
        delete_user: DELETE "/users/{name}" ROOT, &[] => users::delete, if_match, returns_nothing: "Deletes a user";
        add_certificate: POST "/users/{name}/certificate" ROOT, &[] => certificates::certify, returns::<UserCertificate>: "Makes a certificate for a user";
        revoke_certificates: DELETE "/users/{name}/certificate" ROOT, &[] => certificates::revoke, if_match, returns_nothing: "Revokes all certificates that the cluster has made for a user";
        grant_role: PUT "/users/{name}/roles/{role}" ROOT, &[] => users::grant_role, if_match, returns_nothing: "Gives a role to a user";
        revoke_role: DELETE "/users/{name}/roles/{role}" ROOT, &[] => users::revoke_role, if_match, returns_nothing: "Takes a role from a user";
        list_roles: GET "/roles" ROOT, &[] => users::roles, by_member, returns::<Vec<Role>>: "Lists the roles";
        add_role: POST "/roles/{name}" ROOT, &[] => users::add_role, if_match, returns_nothing: "Adds a role";
        delete_role: DELETE "/roles/{name}" ROOT, &[] => users::delete_role, if_match, returns_nothing: "Deletes a role";
        grant_keys: PUT "/roles/{name}/keys" ROOT, RANGE => users::grant, if_match, returns_nothing: "Lets a role read or write keys";
        revoke_keys: DELETE "/roles/{name}/keys" ROOT, RANGE => users::revoke, if_match, returns_nothing: "Takes a range of keys from a role";
        grant_right: PUT "/roles/{name}/rights/{right}" ROOT, &["machine", "only", "prefix"] => users::allow, if_match, returns_nothing: "Gives a right to a role";
        revoke_right: DELETE "/roles/{name}/rights/{right}" ROOT, &["machine", "only", "prefix"] => users::forbid, if_match, returns_nothing: "Takes a right from a role";
        list_tokens: GET "/tokens" USER, &[] => tokens::list, by_member, returns::<Vec<Token>>: "Lists the tokens";
        add_token: POST "/tokens" USER, &["user", "name", "ttl"] => tokens::add, if_match, if_none_match, returns::<NewToken>: "Makes a token for a program";
        revoke_tokens: DELETE "/tokens" USER, &["user", "name"] => tokens::end, if_match, returns_nothing: "Ends tokens of a user";
        get_ca_certificates: GET "/ca.crt" NOTHING, &[] => certificates::authority, by_member, returns_pem: "Returns the certificates of the cluster's authorities";
        get_ca_rotation: GET "/ca" ROOT, &[] => certificates::status, by_member, returns::<CaRotation>: "Tells how far the rotation of the authorities is";
        prepare_ca: POST "/ca/prepare" ROOT, &[] => certificates::prepare, by_leader, returns::<CaRotation>: "Makes new authorities, and trusts them beside the old ones";
        switch_ca: POST "/ca/switch" ROOT, &[] => certificates::switch, by_leader, returns::<CaRotation>: "Lets the new authorities sign";
        finish_ca: POST "/ca/finish" ROOT, &[] => certificates::finish, by_leader, returns::<CaRotation>: "Ends the trust in the old authorities";
        invite: POST "/invitations" MEMBERS, &[] => join::invite, returns::<Invitation>: "Invites a node into a cluster with certificates";
        join: POST "/join" NOTHING, &[] => join::accept, bytes, returns_protobuf: "Gives a node that was invited what it needs to join";
        add_node: POST "/nodes/{id}" MEMBERS, &["addr"] => members::add, by_leader, returns_nothing: "Adds a node, or makes it a voter";
        remove_node: DELETE "/nodes/{id}" MEMBERS, &["addr", "force"] => members::remove, by_leader, returns_nothing: "Removes a node";
        add_node_singular: POST "/node/{id}" MEMBERS, &["addr"] => members::add, by_leader, returns_nothing: "Adds a node, or makes it a voter";
        remove_node_singular: DELETE "/node/{id}" MEMBERS, &["addr", "force"] => members::remove, by_leader, returns_nothing: "Removes a node";
        leave: DELETE "/join/{id}" MEMBERS, &["addr", "force"] => members::remove, by_leader, returns_nothing: "Removes a node";
        transfer_leadership: POST "/leader" MEMBERS, &["id"] => members::transfer_leadership, by_leader, returns::<Leadership>: "Transfers leadership";
        finish_upgrade: POST "/upgrade" ROOT, &[] => members::finish_upgrade, by_leader, returns::<Upgrade>: "Finishes an upgrade: older versions cannot be members any more";
        get_health: GET "/health" NOTHING, &["serializable", "exclude"] => status::health, returns_text, returns_any: "Tells whether the node works: as text, or as etcd's JSON if the request has a parameter";
        list_servers: GET "/servers" USER, &[] => status::servers, by_member, returns::<Vec<Member>>: "Lists the members";
        get_stats: GET "/stats" USER, &["scope"] => status::stats, returns::<ClusterStats>, returns::<NodeStats>: "Returns figures of the node or of all members";
        get_activity: GET "/activity" ROOT, &["node"] => status::activity, by_node, returns::<Activity>: "Returns the latency, the busiest callers and key prefixes, and the slow requests of a node";
        get_role: GET "/state" NOTHING, &[] => status::state, returns_text: "Returns the role of the node";
        get_liveness: GET "/livez" NOTHING, &["verbose", "exclude"] => health::live, returns_text: "Tells whether a restart would help";
        get_readiness: GET "/readyz" NOTHING, &["verbose", "exclude"] => health::ready, returns_text: "Tells whether the node can serve requests";
        get_liveness_check: GET "/livez/{check}" NOTHING, &["verbose"] => health::live_check, returns_text: "Answers one check of /livez";
        get_readiness_check: GET "/readyz/{check}" NOTHING, &["verbose"] => health::ready_check, returns_text: "Answers one check of /readyz";
        get_metrics: GET "/metrics" USER, &[] => metrics::scrape, returns_text: "Returns metrics for Prometheus";
        get_backup: GET "/backup" ROOT, &["consistency", "kept"] => backup::backup, returns_bytes: "Returns a new backup of the cluster, or one that the node has kept";
        get_log: GET "/log" ROOT, &["after", "archived", "faults"] => backup::log, returns_bytes: "Returns committed log entries, for an archive";
        welcome: GET "/" NOTHING, &[] => console::welcome, returns_text, see_other: "Tells what this is, and leads a browser to the console";
        redirect_to_console: GET "/console" NOTHING, &[] => console::add_slash, see_other: "Leads to the console";
        get_console: GET "/console/" NOTHING, &[] => console::page, returns_html, not_modified: "Returns the page of the console";
        get_console_file: GET "/console/{file}" NOTHING, &[] => console::file, returns_asset, not_modified: "Returns a file of the console";
    }
}

// Generators skip a response whose only media type they do not know, so the rare types also count as bytes.
impl Route {
    fn returns_pem(self) -> Self {
        self.returns_media("application/x-pem-file").returns_bytes()
    }

    fn returns_protobuf(self) -> Self {
        self.returns_media("application/x-protobuf").returns_bytes()
    }

    /// Generators would prefer JSON to the usual text.
    fn returns_any(self) -> Self {
        self.returns_untyped("*/*")
    }

    fn returns_html(self) -> Self {
        self.returns_media("text/html")
    }

    fn returns_asset(self) -> Self {
        let types = ["text/html", "text/css", "text/javascript", "image/svg+xml"];
        types.into_iter().fold(self, Self::returns_media)
    }

    fn see_other(mut self) -> Self {
        self.responses.push((StatusCode::SEE_OTHER, None));
        self
    }
}
