//! Every REST route. To add one, add a line here and to `tests/api/routes.txt`.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::handler::Handler;
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use axum::routing::{self, MethodFilter};
use tower::ServiceExt;

use super::cluster::{
    backup, certificates, console, end_users, health, join, members, metrics, status, tokens,
    users, whoami,
};
use super::common::Api;
use super::common::route::{Names, Route, RouteTable, nothing_at, routed};
use super::gate::Gate;
use super::openapi;
use super::services::{
    activation, commands, events, functions, kept, live, machines, modules, operator, previous,
    rows, socket, state, tables,
};
use super::store::{history, keys, leases, lists, txn};
use crate::access::Needs;
use crate::request::{Answer, body, content, wrong_method};
use rkv_auth::Right;

/// A handler, with its extractors.
type Erased = Box<dyn Fn(Request, Api) -> Answer + Send + Sync>;

fn erase<H: Handler<T, Api, Future = Answer>, T>(handler: H) -> Erased {
    Box::new(move |request, api| handler.clone().call(request, api))
}

/// Builds the handlers and the route table together.
#[derive(Default)]
struct Routes {
    handlers: Handlers,
    table: RouteTable,
}

impl Routes {
    fn on<H: Handler<T, Api, Future = Answer>, T>(mut self, route: Route, handler: H) -> Self {
        let filter = MethodFilter::try_from(route.method.clone()).expect("a standard method");
        (self.handlers.0).push((routed(route.path), filter, erase(handler)));
        self.table.add(route);
        self
    }
}

/// The handlers, each with its path and its method.
#[derive(Default)]
pub(super) struct Handlers(Vec<(&'static str, MethodFilter, Erased)>);

impl Handlers {
    /// A router in which every request passes the gate, even if it has no route.
    pub(super) fn behind(self, gate: &Arc<Gate>, api: &Api) -> Router {
        let gated = |handler: Erased| {
            let api = api.clone();
            gate.before(move |request| handler(request, api.clone()))
        };
        let routes = self.0.into_iter();
        let router = routes.fold(Router::new(), |router, (path, filter, handler)| {
            router.route(path, routing::on_service(filter, gated(handler)))
        });
        let refuse = gated(erase(wrong_method));
        router
            .fallback_service(gated(erase(no_such_route)))
            .method_not_allowed_fallback(async move |request: Request| {
                refuse.oneshot(request).await
            })
    }
}

const NOTHING: Needs = Needs::Nothing;
/// Any user. `kv` or `machines` then checks the rights that depend on the content of the request.
const KEYS: Needs = Needs::Keys;
/// Also end users, visitors, and pages of allowed origins. The handler must go through [`crate::functions`].
const FUNCTION: Needs = Needs::Function;
const USER: Needs = Needs::User;
const MEMBERS: Needs = Needs::Right(Right::Members);
const MODULES: Needs = Needs::Right(Right::Modules);
const ROOT: Needs = Needs::Root;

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
const ACTIVATE: Names = &[
    "module",
    "expect",
    "state",
    "from",
    "memory_mb",
    "quota_mb",
    "fuel",
    "force",
    "confirm",
    "check",
    "unchecked",
    "strict",
    "commands",
];
const DRY_RUN: Names = &[
    "commands",
    "memory_mb",
    "quota_mb",
    "fuel",
    "force",
    "unchecked",
];
const UPGRADE_STORE: Names = &["memory_mb", "quota_mb", "fuel", "force", "confirm", "check"];
const ROLLBACK: Names = &["state", "expect", "force", "confirm", "check"];
const ROWS: Names = &[
    "tags",
    "prefix",
    "after",
    "limit",
    "index",
    "where",
    "count",
    "consistency",
];
const ADD: Names = &[
    "module",
    "memory_mb",
    "quota_mb",
    "fuel",
    "force",
    "confirm",
    "check",
    "unchecked",
];
const PAIRS: Names = &[
    "prefix",
    "after",
    "limit",
    "values",
    "preview",
    "consistency",
];
const RANGE: Names = &["key", "prefix", "access"];

/// Each line is `METHOD "path" RIGHT, query parameters => handler, options: "summary";`. The options are methods of
/// [`Route`], such as `by_leader`. `GET` also serves `HEAD`.
macro_rules! routes {
    ($routes:ident: $($method:ident $path:literal $needs:ident, $parameters:expr => $handler:path $(, $special:ident)*: $summary:literal;)+) => {
        $routes$(.on(
            Route::new(Method::$method, $path, $needs, $summary, $parameters)$(.$special())*,
            $handler,
        ))+
    };
}

pub(super) fn routes() -> (Handlers, RouteTable) {
    let groups = [of_keys, of_services, of_machines, of_access, of_cluster];
    let routes = groups
        .iter()
        .fold(Routes::default(), |routes, add| add(routes));
    (routes.handlers, routes.table)
}

fn of_keys(routes: Routes) -> Routes {
    routes! { routes:
        GET "/keys" KEYS, LIST => lists::list: "Lists keys or folders, with values on request; or searches, counts or watches them";
        POST "/keys" KEYS, &[] => keys::write_all, json: "Sets several keys, all or none";
        GET "/keys/{key}" KEYS, READ => keys::read: "Reads a key, waits until it changes, or watches it";
        POST "/keys/{key}" KEYS, &["val"] => keys::write, bytes: "Sets a key";
        PUT "/keys/{key}" KEYS, &["ttl", "lease"] => keys::put, if_match, if_none_match, bytes: "Sets a key if a condition holds";
        PATCH "/keys/{key}" KEYS, &["add"] => keys::add: "Adds to the number that a key has";
        DELETE "/keys/{key}" KEYS, &[] => keys::delete, if_match, if_none_match: "Deletes a key";
        GET "/key/{key}" KEYS, READ => keys::read: "Reads a key, waits until it changes, or watches it";
        POST "/key/{key}" KEYS, &["val"] => keys::write, bytes: "Sets a key";
        DELETE "/key/{key}" KEYS, &[] => keys::delete, if_match, if_none_match: "Deletes a key";
        POST "/txn" KEYS, &[] => txn::execute, json: "Compares, and then does one list of operations or the other";
        GET "/leases" KEYS, &["after", "limit", "details"] => leases::list: "Lists the ids of leases, or their times and numbers of keys";
        POST "/leases" KEYS, &["ttl", "id"] => leases::grant: "Creates a lease";
        GET "/leases/{id}" KEYS, &[] => leases::inspect: "Shows a lease and its keys";
        PUT "/leases/{id}" KEYS, &["ttl"] => leases::keep_alive: "Renews a lease";
        DELETE "/leases/{id}" KEYS, &[] => leases::revoke: "Ends a lease and deletes its keys";
        GET "/history" USER, &[] => history::status: "Shows which revisions can be read";
        GET "/history/changes" KEYS, CHANGES => history::changes: "Lists the versions and deletions of a key, newest first";
        PUT "/history" ROOT, &["max_changes", "max_bytes"] => history::limit: "Sets how much history is kept";
        POST "/history/compact" ROOT, &["revision"] => history::compact: "Forgets the history before a revision";
    }
}

fn of_services(routes: Routes) -> Routes {
    routes! { routes:
        POST "/machines/{machine}/commands/{name}" FUNCTION, &[] => functions::command, json: "Runs a command of a state machine with tables";
        POST "/machines/{machine}/queries/{name}" FUNCTION, &["consistency", "watch"] => functions::query, json: "Runs a query of a state machine with tables, once or after each change";
        GET "/machines/{machine}/live" FUNCTION, &[] => socket::open, socket: "Carries live queries of a service on a WebSocket";
        GET "/machines/{machine}/changes" ROOT, &[] => live::changes: "Streams the log index of a service whenever its state changes";
        GET "/machines/{machine}/schema" KEYS, &["consistency"] => tables::schema: "Describes the tables, commands and queries of a state machine, and its jobs";
        GET "/machines/{machine}/openapi.json" KEYS, &[] => tables::openapi: "Returns the OpenAPI document of a state machine with tables";
        GET "/machines/{machine}/tables/{name}" ROOT, ROWS => rows::list: "Lists the rows of a table";
        PUT "/machines/{machine}/tables/{name}" ROOT, &["version", "import"] => operator::put, json: "Adds or replaces rows of a table";
        DELETE "/machines/{machine}/tables/{name}" ROOT, &["key", "tag"] => operator::delete: "Deletes a row of a table";
        POST "/machines/{machine}/tables/{name}/check" ROOT, &["version", "replace"] => operator::check, json: "Checks rows without writing them";
        GET "/machines/{machine}/tables/{name}/verify" ROOT, &["index", "after"] => operator::verify: "Compares the next rows of a table with their type and indexes";
        POST "/machines/{machine}/tables/{name}/rebuild" ROOT, &["index"] => operator::rebuild: "Builds an index again";
        GET "/machines/{machine}/export" ROOT, &["table", "consistency"] => rows::export: "Returns the rows and counters of a service at one moment";
        POST "/machines/{machine}/import" ROOT, &["table", "replace", "source"] => operator::begin_import: "Pauses the timers of a service for an import, and can empty its tables";
        GET "/machines/{machine}/import/check" ROOT, &["table"] => operator::check_replacement: "Checks whether an import may replace these tables of a service together";
        DELETE "/machines/{machine}/import" ROOT, &["import"] => operator::end_import: "Ends one import";
        POST "/machines/{machine}/retry" ROOT, &[] => operator::retry: "Ends any import, and runs failed timers and jobs again";
        PUT "/machines/{machine}/counter" ROOT, &["table", "last", "force", "import"] => operator::set_counter: "Sets a counter of a service";
        GET "/machines/{machine}/stats" ROOT, &[] => operator::stats: "Returns the calls, refusals, time and fuel of each function of a service";
    }
}

fn of_machines(routes: Routes) -> Routes {
    routes! { routes:
        GET "/fsm" USER, &[] => modules::overview: "Shows the active module and earlier ones";
        POST "/fsm/apply" KEYS, &["deletes"] => commands::apply, bytes: "Sends a command to the module";
        POST "/fsm/query" KEYS, &["consistency"] => commands::query, bytes: "Sends a query to the module";
        GET "/fsm/events" KEYS, &["key", "prefix", "after"] => events::listen: "Streams the events of the module";
        GET "/fsm/log" MODULES, &["after", "node"] => modules::log: "Returns what the module has logged on a node";
        GET "/fsm/modules" MODULES, &[] => modules::list, by_member: "Lists the modules";
        POST "/fsm/modules" MODULES, &[] => modules::upload, by_leader, wasm: "Uploads a module";
        POST "/fsm/bundled" MODULES, &[] => modules::upload_bundled, by_leader: "Uploads the key-value store that comes with the leader's rkvd";
        GET "/fsm/modules/{id}" MODULES, &[] => modules::inspect, by_member: "Describes a module, or returns its bytes";
        DELETE "/fsm/modules/{id}" MODULES, &[] => modules::remove, by_leader: "Removes a module";
        POST "/fsm/modules/{id}/dry-run" MODULES, DRY_RUN => modules::dry_run: "Tries whether a module can take over the state";
        GET "/fsm/previous" MODULES, &[] => previous::plan: "Tells what a return to the rollback state would discard";
        GET "/fsm/previous/keys" ROOT, &["prefix", "consistency"] => previous::keys: "Returns the keys of the rollback state";
        DELETE "/fsm/previous" MODULES, &["force"] => previous::discard, by_leader: "Deletes the state that was kept for a rollback";
        POST "/fsm/activate" MODULES, ACTIVATE => activation::activate, by_leader: "Activates a module";
        POST "/fsm/rollback" MODULES, ROLLBACK => activation::roll_back, by_leader: "Activates the previous module";
        GET "/machines" USER, &[] => machines::list: "Lists the state machines";
        GET "/machines/{machine}" USER, &[] => modules::overview: "Shows the active module of a state machine and earlier ones";
        PUT "/machines/{machine}" MODULES, ADD => machines::add, by_leader: "Adds a state machine with a module";
        DELETE "/machines/{machine}" MODULES, &["force"] => machines::remove, by_leader: "Removes a state machine, and keeps its state for a week";
        POST "/machines/{machine}/apply" KEYS, &["deletes"] => commands::apply, bytes: "Sends a command to a state machine";
        POST "/machines/{machine}/query" KEYS, &["consistency"] => commands::query, bytes: "Sends a query to a state machine";
        GET "/machines/{machine}/events" KEYS, &["key", "prefix", "after"] => events::listen: "Streams the events of a state machine";
        GET "/machines/{machine}/state" ROOT, PAIRS => state::browse: "Lists the raw pairs of a stored machine";
        GET "/machines/{machine}/log" MODULES, &["after", "node"] => modules::log: "Returns what the module of a state machine has logged on a node";
        POST "/machines/{machine}/modules/{id}/dry-run" MODULES, DRY_RUN => modules::dry_run: "Tries whether a module can take over a state machine";
        GET "/machines/{machine}/previous" MODULES, &[] => previous::plan: "Tells what a return to the rollback state of a state machine would discard";
        GET "/machines/{machine}/previous/keys" ROOT, &["prefix", "consistency"] => previous::keys: "Returns the keys of the rollback state of a store";
        GET "/machines/{machine}/previous/export" ROOT, &["table", "consistency"] => previous::rows: "Returns the rows and counters of the rollback state of a service";
        DELETE "/machines/{machine}/previous" MODULES, &["force"] => previous::discard, by_leader: "Deletes the state that was kept for a rollback";
        POST "/machines/{machine}/activate" MODULES, ACTIVATE => activation::activate, by_leader: "Activates a module in a state machine";
        POST "/machines/{machine}/rollback" MODULES, ROLLBACK => activation::roll_back, by_leader: "Activates the previous module of a state machine";
        POST "/upgrade/store" MODULES, UPGRADE_STORE => activation::upgrade_store, by_leader: "Replaces the store of an earlier release by the store that comes with the leader's rkvd";
        GET "/kept" MODULES, &["machine"] => kept::list: "Lists the states that switches have replaced";
        GET "/kept/{id}" MODULES, &[] => kept::show: "Describes a kept state, or the newest one of a machine";
        GET "/kept/{id}/keys" ROOT, &["prefix"] => kept::keys: "Returns the keys of a kept state of a store";
        GET "/kept/{id}/export" ROOT, &["table"] => kept::rows: "Returns the rows and counters of a kept state of a service";
        POST "/kept/{id}/restore" MODULES, &["force"] => kept::restore, by_leader: "Returns a machine to a kept state, and keeps the present one";
        DELETE "/kept/{id}" MODULES, &[] => kept::delete, by_leader: "Deletes a kept state";
    }
}

fn of_access(routes: Routes) -> Routes {
    routes! { routes:
        POST "/login" NOTHING, &[] => users::log_in, json: "Returns a token for a user and its password";
        GET "/whoami" USER, &[] => whoami::whoami, by_member: "Tells who the caller is, and what it may do";
        GET "/auth" NOTHING, &[] => users::status, by_member: "Tells whether requests need rights";
        PUT "/auth" ROOT, &["enabled"] => users::enable, if_match: "Turns authentication on or off";
        GET "/users" ROOT, &[] => users::list, by_member: "Lists the users";
        POST "/users/{name}" ROOT, &[] => users::add, text, if_match: "Adds a user with a password";
        PUT "/users/{name}" ROOT, &[] => users::set_password, text, if_match: "Sets the password of a user";
        DELETE "/users/{name}" ROOT, &[] => users::delete, if_match: "Deletes a user";
        POST "/users/{name}/certificate" ROOT, &[] => certificates::certify: "Makes a certificate for a user";
        DELETE "/users/{name}/certificate" ROOT, &[] => certificates::revoke, if_match: "Revokes all certificates that the cluster has made for a user";
        PUT "/users/{name}/roles/{role}" ROOT, &[] => users::grant_role, if_match: "Gives a role to a user";
        DELETE "/users/{name}/roles/{role}" ROOT, &[] => users::revoke_role, if_match: "Takes a role from a user";
        GET "/roles" ROOT, &[] => users::roles, by_member: "Lists the roles";
        POST "/roles/{name}" ROOT, &[] => users::add_role, if_match: "Adds a role";
        DELETE "/roles/{name}" ROOT, &[] => users::delete_role, if_match: "Deletes a role";
        PUT "/roles/{name}/keys" ROOT, RANGE => users::grant, if_match: "Lets a role read or write keys";
        DELETE "/roles/{name}/keys" ROOT, RANGE => users::revoke, if_match: "Takes a range of keys from a role";
        PUT "/roles/{name}/rights/{right}" ROOT, &["machine", "only", "prefix"] => users::allow, if_match: "Gives a right to a role";
        DELETE "/roles/{name}/rights/{right}" ROOT, &["machine", "only", "prefix"] => users::forbid, if_match: "Takes a right from a role";
        GET "/tokens" USER, &[] => tokens::list, by_member: "Lists the tokens";
        POST "/tokens" USER, &["user", "name", "ttl"] => tokens::add, if_match, if_none_match: "Makes a token for a program";
        DELETE "/tokens" USER, &["user", "name"] => tokens::end, if_match: "Ends tokens of a user";
        GET "/issuers" ROOT, &[] => end_users::issuers, by_member: "Lists the issuers of end users' tokens";
        PUT "/issuers/{name}" ROOT, &[] => end_users::add_issuer, json, if_match: "Adds an issuer, or replaces its settings";
        DELETE "/issuers/{name}" ROOT, &[] => end_users::remove_issuer, if_match: "Removes an issuer";
        GET "/machines/{machine}/origins" ROOT, &[] => end_users::origins: "Lists the origins whose pages may call a service";
        PUT "/machines/{machine}/origins" ROOT, &[] => end_users::set_origins, json, if_match: "Sets the origins whose pages may call a service";
        GET "/ca.crt" NOTHING, &[] => certificates::authority, by_member: "Returns the certificates of the cluster's authorities";
        GET "/ca" ROOT, &[] => certificates::status, by_member: "Tells how far the rotation of the authorities is";
        POST "/ca/prepare" ROOT, &[] => certificates::prepare, by_leader: "Makes new authorities, and trusts them beside the old ones";
        POST "/ca/switch" ROOT, &[] => certificates::switch, by_leader: "Lets the new authorities sign";
        POST "/ca/finish" ROOT, &[] => certificates::finish, by_leader: "Ends the trust in the old authorities";
        POST "/invitations" MEMBERS, &[] => join::invite: "Invites a node into a cluster with certificates";
        POST "/join" NOTHING, &[] => join::accept, json: "Gives a node that was invited what it needs to join";
    }
}

fn of_cluster(routes: Routes) -> Routes {
    routes! { routes:
        POST "/nodes/{id}" MEMBERS, &["addr"] => members::add, by_leader: "Adds a node, or makes it a voter";
        DELETE "/nodes/{id}" MEMBERS, &["addr", "force"] => members::remove, by_leader: "Removes a node";
        POST "/node/{id}" MEMBERS, &["addr"] => members::add, by_leader: "Adds a node, or makes it a voter";
        DELETE "/node/{id}" MEMBERS, &["addr", "force"] => members::remove, by_leader: "Removes a node";
        DELETE "/join/{id}" MEMBERS, &["addr", "force"] => members::remove, by_leader: "Removes a node";
        POST "/leader" MEMBERS, &["id"] => members::transfer_leadership, by_leader: "Transfers leadership";
        POST "/upgrade" ROOT, &[] => members::finish_upgrade, by_leader: "Finishes an upgrade: older versions cannot be members any more";
        GET "/health" NOTHING, &["serializable", "exclude"] => status::health: "Tells whether the node works";
        GET "/servers" USER, &[] => status::servers, by_member: "Lists the members";
        GET "/stats" USER, &["scope"] => status::stats: "Returns figures of the node or of all members";
        GET "/state" NOTHING, &[] => status::state: "Returns the role of the node";
        GET "/livez" NOTHING, &["verbose", "exclude"] => health::live: "Tells whether a restart would help";
        GET "/readyz" NOTHING, &["verbose", "exclude"] => health::ready: "Tells whether the node can serve requests";
        GET "/livez/{check}" NOTHING, &["verbose"] => health::live_check: "Answers one check of /livez";
        GET "/readyz/{check}" NOTHING, &["verbose"] => health::ready_check: "Answers one check of /readyz";
        GET "/metrics" USER, &[] => metrics::scrape: "Returns metrics for Prometheus";
        GET "/backup" ROOT, &["consistency", "kept"] => backup::backup: "Returns a new backup of the cluster, or one that the node has kept";
        GET "/log" ROOT, &["after", "archived", "faults"] => backup::log: "Returns committed log entries, for an archive";
        GET "/" NOTHING, &[] => console::welcome: "Tells what this is, and leads a browser to the console";
        GET "/console" NOTHING, &[] => console::add_slash: "Leads to the console";
        GET "/console/" NOTHING, &[] => console::page: "Returns the page of the console";
        GET "/console/{file}" NOTHING, &[] => console::file: "Returns a file of the console";
        GET "/openapi.json" NOTHING, &[] => openapi::describe: "Returns this description of the API";
    }
}

async fn no_such_route(request: Request) -> Response {
    let problem = nothing_at(request.uri().path());
    let is_grpc = content::is_grpc(request.headers());
    body::discard(request).await;
    if is_grpc {
        return tonic::Status::unimplemented(problem.detail()).into_http::<Body>();
    }
    problem.into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The routes that the black-box tests use.
    const TESTED: &str = include_str!("../../../../tests/api/routes.txt");

    #[test]
    fn only_functions_are_open_to_end_users() {
        let (_, table) = routes();
        let open = table.iter().filter(|it| it.needs == Needs::Function);
        let expected = [
            "/machines/{machine}/commands/{name}",
            "/machines/{machine}/queries/{name}",
            "/machines/{machine}/live",
        ];
        assert_eq!(open.map(|it| it.path).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn the_black_box_tests_know_every_route() {
        let (_, table) = routes();
        let routes = table.iter();
        let routes = routes.map(|route| format!("{} {}", route.method, route.path));
        let mut routes: Vec<String> = routes.collect();
        let mut tested: Vec<&str> = TESTED.lines().collect();
        routes.sort_unstable();
        tested.sort_unstable();
        assert_eq!(tested, routes, "update tests/api/routes.txt");
    }
}
