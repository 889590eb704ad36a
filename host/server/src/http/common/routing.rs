//! The `routes!` macro, with which each folder of handlers lists its routes.

use axum::extract::Request;
use axum::handler::Handler;
use axum::routing::MethodFilter;
use rkv_auth::Right;

use super::Api;
use super::route::{Route, RouteTable, routed};
use crate::access::Needs;
use crate::request::Answer;

pub(crate) const NOTHING: Needs = Needs::Nothing;
/// Any user. `kv` or `machines` then checks the rights that depend on the content of the request.
pub(crate) const KEYS: Needs = Needs::Keys;
/// Also end users, visitors, and pages of allowed origins. The handler must go through [`crate::functions`].
pub(crate) const FUNCTION: Needs = Needs::Function;
pub(crate) const USER: Needs = Needs::User;
pub(crate) const MEMBERS: Needs = Needs::Right(Right::Members);
pub(crate) const MODULES: Needs = Needs::Right(Right::Modules);
/// Only for paths that begin with `/machines/{machine}`.
pub(crate) const DEPLOY: Needs = Needs::Deploy;
pub(crate) const RULES: Needs = Needs::Rules;
pub(crate) const UPLOAD: Needs = Needs::Upload;
pub(crate) const ROOT: Needs = Needs::Root;

/// A handler, with its extractors.
pub(crate) type Erased = Box<dyn Fn(Request, Api) -> Answer + Send + Sync>;

pub(crate) fn erase<H: Handler<T, Api, Future = Answer>, T>(handler: H) -> Erased {
    Box::new(move |request, api| handler.clone().call(request, api))
}

/// Builds the handlers and the route table together.
#[derive(Default)]
pub(crate) struct Routes {
    /// Each handler with the router's path and its method.
    pub(crate) handlers: Vec<(&'static str, MethodFilter, Erased)>,
    pub(crate) table: RouteTable,
    /// The group of the routes that are added next.
    pub(crate) tag: &'static str,
}

impl Routes {
    pub(crate) fn on<H: Handler<T, Api, Future = Answer>, T>(&mut self, route: Route, handler: H) {
        let filter = MethodFilter::try_from(route.method.clone()).expect("a standard method");
        self.handlers
            .push((routed(route.path), filter, erase(handler)));
        self.table.add(Route {
            tag: self.tag,
            ..route
        });
    }
}

/// Each line is `operation_id: METHOD "path" RIGHT, query parameters => handler, options: "summary";`. The options are methods
/// of [`Route`], such as `by_leader` or `returns::<Lease>`. `GET` also serves `HEAD`. Generated clients name their functions
/// after the operation ids, so an id must never change.
macro_rules! routes {
    ($routes:ident: $(
        $id:ident: $method:ident $path:literal $needs:ident, $parameters:expr
        => $handler:path $(, $option:ident $(::<$body:ty>)?)*: $summary:literal;
    )+) => {$(
        let route = $crate::http::common::route::Route::new(axum::http::Method::$method, $path, $needs, $parameters);
        $routes.on(route.named(stringify!($id), $summary)$(.$option$(::<$body>)?())*, $handler);
    )+};
}

pub(crate) use routes;
