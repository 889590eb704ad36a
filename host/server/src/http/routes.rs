//! Collects the REST routes. To add one, add a line to the `routes.rs` of its folder and to `tests/api/routes.txt`.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use axum::routing::{self, MethodFilter};
use tower::ServiceExt;

use super::common::Api;
use super::common::route::{RouteTable, nothing_at};
use super::common::routing::{Erased, NOTHING, Routes, erase, routes};
use super::gate::Gate;
use super::{batch, cluster, machines, openapi, services, store};
use crate::request::{body, content, wrong_method};

/// The handlers, each with its path and its method.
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

pub(super) fn routes() -> (Handlers, RouteTable) {
    let mut routes = Routes::default();
    for (tag, add) in [
        ("store", store::routes::add as fn(&mut Routes)),
        ("machines", machines::routes::add),
        ("machines", batch::add_route),
        ("services", services::routes::add),
        ("cluster", cluster::routes::add),
    ] {
        routes.tag = tag;
        add(&mut routes);
    }
    routes! { routes:
        describe_api: GET "/openapi.json" NOTHING, &[] => openapi::describe, returns::<serde_json::Value>: "Returns this description of the API";
    }
    (Handlers(routes.handlers), routes.table)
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
    use crate::access::Needs;

    /// The routes that the black-box tests use.
    const TESTED: &str = include_str!("../../../../tests/api/routes.txt");

    #[test]
    fn only_routes_that_call_functions_are_open_to_end_users() {
        let (_, table) = routes();
        let open = table.iter().filter(|route| route.needs == Needs::Function);
        let expected = [
            "/machines/{machine}/batch",
            "/machines/{machine}/commands/{name}",
            "/machines/{machine}/queries/{name}",
            "/machines/{machine}/live",
        ];
        assert_eq!(open.map(|route| route.path).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn the_route_list_of_the_api_tests_matches_the_router() {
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
