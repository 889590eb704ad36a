//! `GET /keys`: lists a range of keys at one revision, in bounded memory. Also dispatches to watch, search and count.

use axum::body::Body;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use futures::stream::{self, Stream, StreamExt};
use rkv_api::store::{EndOfList, KeyName, KeyPage};
use rkv_api::text::Key;

use super::{browse, watch};
use crate::http::common::Api;
use crate::http::common::json::{Values, item, items, line};
use crate::http::common::parameters::Parameters;
use crate::kv::{self, Page, Range};
use crate::machines::Consistency;
use crate::request::Problem;
use crate::request::content::UNBUFFERED;

const NDJSON: &str = "application/x-ndjson";

pub(crate) async fn list(
    api: Api,
    parameters: Parameters,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    if parameters.flag("watch")? {
        let start = watch::starting_point(&parameters, &headers)?;
        let (key, is_key) = subject(&parameters)?;
        return watch::stream(
            api,
            &key,
            !is_key,
            start,
            parameters.values_or(Values::Whole)?,
        )
        .await;
    }
    let values = parameters.values_or(Values::None)?;
    let range = Range {
        keys_only: values == Values::None,
        ..range(&parameters)?
    };
    if let Some(form) = browse::Form::of(&parameters)? {
        return browse::answer(&api, form, &range, values, parameters.consistency()?).await;
    }
    // Read the first page before responding, so that a failure can still set the HTTP status.
    let first = api.kv.list(&range, parameters.consistency()?).await?;
    let accept = headers.get(header::ACCEPT);
    let wants_lines = accept.is_some_and(|accept| accept.as_bytes() == NDJSON.as_bytes());
    Ok(match (values, wants_lines) {
        (Values::None, _) => names(api, first),
        (_, true) => lines(api, first, values),
        (_, false) => page(first, values),
    })
}

/// The key or prefix that a request selects, and whether it is a single key.
fn subject(parameters: &Parameters) -> Result<(Vec<u8>, bool), Problem> {
    let Some(key) = parameters.bytes("key") else {
        return Ok((parameters.bytes("prefix").unwrap_or_default(), false));
    };
    parameters.exclude(&["prefix", "delimiter", "search"], "key")?;
    if key.is_empty() {
        return Err(kv::Error::EmptyKey.into());
    }
    Ok((key, true))
}

pub(crate) fn range(parameters: &Parameters) -> Result<Range, Problem> {
    let (prefix, is_key) = subject(parameters)?;
    if is_key {
        parameters.exclude(&["after"], "key")?;
    }
    Ok(Range {
        prefix,
        is_key,
        after: parameters.bytes("after"),
        limit: parameters.limit()?,
        revision: parameters.number("revision")?,
        ..Range::default()
    })
}

/// Streams all pages of a range, starting with `first`.
fn pages(api: Api, first: Page) -> impl Stream<Item = Result<Page, kv::Error>> {
    enum Next {
        Read(Page),
        Unread(Range),
    }
    stream::try_unfold((api, Some(Next::Read(first))), async |(api, next)| {
        let page = match next {
            None => return Ok(None),
            Some(Next::Read(page)) => page,
            // A stale read is enough: this node has already applied the revision of the first page.
            Some(Next::Unread(range)) => api.kv.list(&range, Consistency::Stale).await?,
        };
        let next = page.next.clone().map(Next::Unread);
        Ok(Some((page, (api, next))))
    })
}

/// The names of the keys as a JSON array.
fn names(api: Api, first: Page) -> Response {
    let content_type = [(header::CONTENT_TYPE, "application/json")];
    if first.next.is_none() {
        return (content_type, format!("[{}]", json_items(first))).into_response();
    }
    let items = pages(api, first).enumerate().map(|(number, page)| {
        page.map(|page| match (number, page.kvs.is_empty()) {
            (0, _) => format!("[{}", json_items(page)),
            (_, true) => String::new(),
            (_, false) => format!(",{}", json_items(page)),
        })
    });
    let closing = stream::once(async { Ok("]".to_owned()) });
    (content_type, Body::from_stream(items.chain(closing))).into_response()
}

/// The keys of a page as JSON array items, without the brackets. A key that is not UTF-8 becomes an object.
fn json_items(page: Page) -> String {
    let names = page.kvs.into_iter().map(|kv| match Key::from(kv.key) {
        Key {
            key: Some(text), ..
        } => KeyName::Text(text),
        key => KeyName::Binary(key),
    });
    let array = line(&names.collect::<Vec<_>>());
    array[1..array.len() - "]\n".len()].to_owned()
}

/// Keys and values as one JSON object per line. The last line marks the response as complete.
fn lines(api: Api, first: Page, values: Values) -> Response {
    let end = EndOfList {
        complete: true,
        revision: first.revision,
    };
    let items = pages(api, first).map(move |page| {
        let lines = page?.kvs.into_iter().map(|kv| line(&item(kv, values)));
        Ok::<_, kv::Error>(lines.collect::<String>())
    });
    let body = Body::from_stream(items.chain(stream::once(async move { Ok(line(&end)) })));
    ([(header::CONTENT_TYPE, NDJSON)], [UNBUFFERED], body).into_response()
}

/// One page of keys and values.
fn page(page: Page, values: Values) -> Response {
    let json = KeyPage {
        revision: page.revision,
        items: items(page.kvs, values),
        more: page.has_more,
        ..KeyPage::default()
    };
    ([(header::CONTENT_TYPE, "application/json")], line(&json)).into_response()
}
