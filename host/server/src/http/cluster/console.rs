//! `/` and `/console/`: the files of the web console. They contain no data, so they are public.

use axum::extract::Path;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};

use crate::http::common::Api;
use crate::http::common::route::nothing_at;
use crate::http::gate::browser::is_browser;
use crate::request::Problem;

/// The Content-Security-Policy: the page loads only its own files, calls only its own node, and cannot turn text into
/// markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// Relative, since a proxy may serve the node below any path.
const CONSOLE: &str = "console/";

const WELCOME: &str = "This is a node of rkv, a replicated store.\n\n\
                       /keys?limit=10    some keys\n\
                       /servers          the members of its cluster\n\
                       /readyz?verbose   its health\n\
                       /openapi.json     the whole API\n";

/// Redirects a browser to the console, and lists a few routes for other clients.
pub(crate) async fn welcome(api: Api, headers: HeaderMap) -> Response {
    let accepts = headers
        .get(header::ACCEPT)
        .map_or(&b""[..], HeaderValue::as_bytes);
    // `Accept` alone is not enough: Java's HttpURLConnection also lists text/html first.
    let is_page = accepts.starts_with(b"text/html") && is_browser(&headers);
    match (api.console, is_page) {
        (None, _) => WELCOME.into_response(),
        (Some(_), true) => Redirect::to(CONSOLE).into_response(),
        (Some(_), false) => {
            format!("{WELCOME}/console/         the console, for a browser\n").into_response()
        }
    }
}

pub(crate) async fn add_slash(api: Api) -> Result<Redirect, Problem> {
    let redirect = api.console.map(|_| Redirect::to(CONSOLE));
    redirect.ok_or_else(|| nothing_at("/console"))
}

pub(crate) async fn page(api: Api, headers: HeaderMap) -> Result<Response, Problem> {
    file(api, Path("index.html".to_owned()), headers).await
}

pub(crate) async fn file(
    api: Api,
    Path(name): Path<String>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let found = api
        .console
        .into_iter()
        .flatten()
        .find(|(path, _)| *path == name);
    let (_, bytes) = found.ok_or_else(|| nothing_at(&format!("/console/{name}")))?;
    let content_type = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "application/octet-stream",
    };
    let tag = format!("\"{:x}-{:08x}\"", bytes.len(), crc32fast::hash(bytes));
    let is_known = headers
        .get(header::IF_NONE_MATCH)
        .is_some_and(|known| *known == tag);
    let head = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::ETAG, &tag),
    ];
    Ok(match is_known {
        true => (StatusCode::NOT_MODIFIED, head).into_response(),
        false => (head, *bytes).into_response(),
    })
}
