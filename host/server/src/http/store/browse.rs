//! `GET /keys` with `delimiter=`, `search=` or `count=true`, and `GET /sizes`.

use axum::Json;
use axum::response::{IntoResponse, Response};
use rkv_api::store::{KeyCount, KeyPage, SizePage};

use crate::http::common::Api;
use crate::http::common::json::{Values, items};
use crate::http::common::parameters::Parameters;
use crate::kv::{Needle, Range, Within};
use crate::machines::Consistency;
use crate::request::Problem;

/// The values of the parameter `in`, which says where a search looks.
pub(crate) const WITHIN: [(&str, Within); 3] = [
    ("keys", Within::Keys),
    ("values", Within::Values),
    ("both", Within::Both),
];

/// The kinds of request for a range, other than a plain list of keys.
#[derive(Debug)]
pub(crate) enum Form {
    /// List one folder, using this delimiter.
    Folder(Vec<u8>),
    Search(Needle),
    Count,
}

impl Form {
    pub(crate) fn of(parameters: &Parameters) -> Result<Option<Self>, Problem> {
        let filled = |name: &str| match parameters.bytes(name) {
            Some(bytes) if bytes.is_empty() => Err(Problem::bad_request(format!(
                "{name} has at least one byte"
            ))),
            bytes => Ok(bytes),
        };
        if parameters.flag("count")? {
            parameters.exclude(
                &["delimiter", "search", "in", "limit", "values", "preview"],
                "count=true",
            )?;
            return Ok(Some(Self::Count));
        }
        if let Some(bytes) = filled("search")? {
            parameters.exclude(&["delimiter", "revision"], "search")?;
            let name = parameters.text("in")?.unwrap_or_else(|| "keys".to_owned());
            let Some((_, within)) = WITHIN.into_iter().find(|(known, _)| *known == name) else {
                let detail = format!(
                    "a search looks in keys (the default), values or both, not in `{name}`"
                );
                return Err(Problem::bad_request(detail));
            };
            return Ok(Some(Self::Search(Needle { bytes, within })));
        }
        if parameters.bytes("in").is_some() {
            return Err(Problem::bad_request(
                "the parameter `in` needs the parameter `search`",
            ));
        }
        let Some(delimiter) = filled("delimiter")? else {
            return Ok(None);
        };
        parameters.exclude(&["revision"], "delimiter")?;
        Ok(Some(Self::Folder(delimiter)))
    }
}

pub(crate) async fn answer(
    api: &Api,
    form: Form,
    range: &Range,
    values: Values,
    consistency: Consistency,
) -> Result<Response, Problem> {
    let found = match &form {
        Form::Folder(delimiter) => api.kv.folder(range, delimiter, consistency).await?,
        Form::Search(needle) => api.kv.search(range, needle, consistency).await?,
        Form::Count => {
            let (revision, count) = api.kv.count(range, consistency).await?;
            let count = count.unsigned_abs();
            return Ok(Json(KeyCount { count, revision }).into_response());
        }
    };
    let is_search = matches!(form, Form::Search(_));
    let folders = found.folders.into_iter().map(Into::into);
    let page = KeyPage {
        revision: found.revision,
        folders: (!is_search).then(|| folders.collect()),
        items: items(found.kvs, values),
        scanned: is_search.then_some(found.scanned),
        more: found.cursor.is_some(),
        cursor: found.cursor.map(Into::into),
    };
    Ok(Json(page).into_response())
}

pub(crate) async fn sizes(api: Api, parameters: Parameters) -> Result<Json<SizePage>, Problem> {
    let range = Range {
        prefix: parameters.bytes("prefix").unwrap_or_default(),
        after: parameters.bytes("after"),
        ..Range::default()
    };
    let delimiter = match Form::of(&parameters)? {
        Some(Form::Folder(delimiter)) => delimiter,
        _ => b"/".to_vec(),
    };
    Ok(Json(
        api.kv
            .sizes(&range, &delimiter, parameters.consistency()?)
            .await?,
    ))
}
