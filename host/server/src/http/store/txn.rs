//! `/txn`: evaluates comparisons, then runs either the `then` or the `else` operations.

use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use rkv_kv_api::etcd::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, Operand, Operation, Outcome,
    PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use rkv_kv_api::{Add, prefix_end};
use serde::{Deserialize, Serialize};

use crate::http::common::Api;
use crate::http::common::json::Item;
use crate::http::common::options::Forwarded;
use crate::http::common::parameters::{parse_duration, whole_seconds};
use crate::request::Problem;
use crate::request::content::without_mark;

pub(crate) async fn execute(
    api: Api,
    Forwarded(command): Forwarded,
    body: Body,
) -> Result<Response, Problem> {
    let limit = api.limits.max_body_bytes;
    let body = api.bodies.read(body, "the body", limit).await?;
    let txn: Txn = serde_json::from_slice(without_mark(&body.bytes))
        .map_err(|error| invalid(format!("the body is not a transaction: {error}")))?;
    let (revision, response) = api.kv.txn(txn.try_into()?, command).await?;
    let answer = TxnResult {
        revision: Some(revision),
        ..TxnResult::from(&response)
    };
    Ok(Json(answer).into_response())
}

fn invalid(detail: String) -> Problem {
    Problem::bad_request(detail)
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Txn {
    r#if: Vec<Condition>,
    then: Vec<Step>,
    r#else: Vec<Step>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Condition {
    key: Option<String>,
    key_base64: Option<String>,
    prefix: Option<String>,
    exists: Option<bool>,
    revision: Option<i64>,
    create_revision: Option<i64>,
    version: Option<i64>,
    value: Option<String>,
    value_base64: Option<String>,
    lease: Option<String>,
    /// How the stored value compares with the given one.
    is: Option<Comparison>,
}

#[derive(Debug, Clone, Copy, Deserialize)]
enum Comparison {
    #[serde(rename = "=")]
    Equal,
    #[serde(rename = "!=")]
    NotEqual,
    #[serde(rename = "<")]
    Less,
    #[serde(rename = ">")]
    Greater,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Step {
    Put(Put),
    Delete(Delete),
    Get(Get),
    Add(AddTo),
    Txn(Txn),
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Put {
    key: Option<String>,
    key_base64: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
    ttl: Option<Ttl>,
    lease: Option<String>,
    keep_lease: bool,
}

/// Seconds, or text such as `30s`.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Ttl {
    Seconds(u64),
    Text(String),
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Delete {
    key: Option<String>,
    key_base64: Option<String>,
    prefix: Option<String>,
    prefix_base64: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Get {
    key: Option<String>,
    key_base64: Option<String>,
    prefix: Option<String>,
    limit: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct AddTo {
    key: Option<String>,
    key_base64: Option<String>,
    by: i64,
}

/// Converts a key or a prefix to a range in etcd's notation.
fn range(
    key: Option<String>,
    key_base64: Option<String>,
    prefix: Option<impl Into<Vec<u8>>>,
) -> Result<(Vec<u8>, Vec<u8>), Problem> {
    match (key, key_base64, prefix.map(Into::into)) {
        (Some(key), None, None) => Ok((key.into_bytes(), Vec::new())),
        (None, Some(key), None) => Ok((bytes(&key)?, Vec::new())),
        (None, None, Some(prefix)) => {
            let end = prefix_end(&prefix);
            let first = match prefix.is_empty() {
                true => vec![0],
                false => prefix,
            };
            Ok((first, end))
        }
        _ => {
            let detail = "each condition and operation has one of key, key_base64 and prefix";
            Err(invalid(detail.to_owned()))
        }
    }
}

fn single(key: Option<String>, key_base64: Option<String>) -> Result<Vec<u8>, Problem> {
    range(key, key_base64, None::<String>).map(|(key, _)| key)
}

fn bytes(base64: &str) -> Result<Vec<u8>, Problem> {
    let decoded = BASE64_STANDARD.decode(base64);
    decoded.map_err(|error| invalid(format!("`{base64}` is not base64: {error}")))
}

pub(crate) fn lease_id(text: &str) -> Result<i64, Problem> {
    let id = text.parse();
    id.map_err(|_| invalid(format!("`{text}` is not the id of a lease")))
}

impl TryFrom<Txn> for TxnRequest {
    type Error = Problem;

    fn try_from(txn: Txn) -> Result<Self, Problem> {
        fn all<T, U: TryFrom<T, Error = Problem>>(items: Vec<T>) -> Result<Vec<U>, Problem> {
            items.into_iter().map(U::try_from).collect()
        }
        Ok(Self {
            compare: all(txn.r#if)?,
            success: all(txn.then)?,
            failure: all(txn.r#else)?,
        })
    }
}

impl Condition {
    /// The field of the key to compare, and the operand. The comparison must name exactly one field.
    fn target(&self) -> Result<(CompareTarget, Operand), Problem> {
        let mut targets = Vec::new();
        let mut add = |target, operand: Option<Operand>| {
            targets.extend(operand.map(|operand| (target, operand)));
        };
        add(
            CompareTarget::Version,
            self.exists.map(|_| Operand::Version(0)),
        );
        add(CompareTarget::Version, self.version.map(Operand::Version));
        add(CompareTarget::Mod, self.revision.map(Operand::ModRevision));
        add(
            CompareTarget::Create,
            self.create_revision.map(Operand::CreateRevision),
        );
        let value = self.value.as_ref().map(|value| value.clone().into_bytes());
        add(CompareTarget::Value, value.map(Operand::Value));
        let value = self.value_base64.as_deref().map(bytes).transpose()?;
        add(CompareTarget::Value, value.map(Operand::Value));
        let lease = self.lease.as_deref().map(lease_id).transpose()?;
        add(CompareTarget::Lease, lease.map(Operand::Lease));
        match <[_; 1]>::try_from(targets) {
            Ok([target]) => Ok(target),
            Err(_) => {
                let detail = "each condition has one of exists, revision, create_revision, version, value, \
                              value_base64 and lease: write several conditions instead";
                Err(invalid(detail.to_owned()))
            }
        }
    }
}

impl TryFrom<Condition> for Compare {
    type Error = Problem;

    fn try_from(condition: Condition) -> Result<Self, Problem> {
        let (target, operand) = condition.target()?;
        let result = match (condition.exists, condition.is) {
            (Some(true), None) => CompareResult::Greater,
            (Some(false), None) => CompareResult::Equal,
            (Some(_), Some(_)) => {
                let detail = "`exists` is true or false, and takes no `is`";
                return Err(invalid(detail.to_owned()));
            }
            (None, None | Some(Comparison::Equal)) => CompareResult::Equal,
            (None, Some(Comparison::NotEqual)) => CompareResult::NotEqual,
            (None, Some(Comparison::Less)) => CompareResult::Less,
            (None, Some(Comparison::Greater)) => CompareResult::Greater,
        };
        let (key, range_end) = range(condition.key, condition.key_base64, condition.prefix)?;
        Ok(Self {
            result: result.into(),
            target: target.into(),
            key,
            target_union: Some(operand),
            range_end,
        })
    }
}

impl TryFrom<Step> for RequestOp {
    type Error = Problem;

    fn try_from(step: Step) -> Result<Self, Problem> {
        let request = match step {
            Step::Put(put) => Operation::Put(put.try_into()?),
            Step::Delete(delete) => {
                let prefix = match (delete.prefix, delete.prefix_base64) {
                    (prefix, None) => prefix.map(String::into_bytes),
                    (None, Some(prefix)) => Some(bytes(&prefix)?),
                    _ => {
                        return Err(invalid(
                            "a delete has prefix or prefix_base64, not both".to_owned(),
                        ));
                    }
                };
                let (key, range_end) = range(delete.key, delete.key_base64, prefix)?;
                Operation::DeleteRange(DeleteRangeRequest {
                    key,
                    range_end,
                    prev_kv: false,
                })
            }
            Step::Get(get) => {
                let (key, range_end) = range(get.key, get.key_base64, get.prefix)?;
                Operation::Range(RangeRequest {
                    key,
                    range_end,
                    limit: get.limit,
                    ..RangeRequest::default()
                })
            }
            Step::Add(add) => Operation::Add(Add {
                key: single(add.key, add.key_base64)?,
                delta: add.by,
            }),
            Step::Txn(txn) => Operation::Txn(txn.try_into()?),
        };
        Ok(Self {
            request: Some(request),
        })
    }
}

impl TryFrom<Put> for PutRequest {
    type Error = Problem;

    fn try_from(put: Put) -> Result<Self, Problem> {
        let value = match (put.value, put.value_base64) {
            (Some(value), None) => value.into_bytes(),
            (None, Some(value)) => bytes(&value)?,
            _ => {
                let detail = "a put has either value or value_base64";
                return Err(invalid(detail.to_owned()));
            }
        };
        if put.keep_lease && (put.ttl.is_some() || put.lease.is_some()) {
            return Err(invalid(
                "a put with keep_lease has neither ttl nor lease".to_owned(),
            ));
        }
        let ttl = match put.ttl {
            None => 0,
            Some(ttl) => {
                let duration = match &ttl {
                    Ttl::Seconds(seconds) => Some(Duration::from_secs(*seconds)),
                    Ttl::Text(text) => parse_duration(text),
                };
                let seconds = duration.map(whole_seconds).filter(|seconds| *seconds > 0);
                seconds
                    .ok_or_else(|| invalid("a ttl is text such as 30s, longer than 0".to_owned()))?
            }
        };
        Ok(Self {
            key: single(put.key, put.key_base64)?,
            value,
            ttl,
            lease: put.lease.as_deref().map(lease_id).transpose()?.unwrap_or(0),
            ignore_lease: put.keep_lease,
            ..Self::default()
        })
    }
}

/// The answer to a transaction.
#[derive(Debug, Serialize)]
struct TxnResult<'a> {
    succeeded: bool,
    /// The store's revision after the transaction. Omitted in nested transactions.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<i64>,
    /// One for each operation that was done.
    results: Vec<StepResult<'a>>,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum StepResult<'a> {
    Put {},
    Deleted { deleted: i64 },
    Added { value: i64 },
    Items { items: Vec<Item<'a>>, more: bool },
    Txn(TxnResult<'a>),
}

impl<'a> From<&'a TxnResponse> for TxnResult<'a> {
    fn from(response: &'a TxnResponse) -> Self {
        let results = response.responses.iter();
        let results = results.filter_map(|one| one.response.as_ref());
        Self {
            succeeded: response.succeeded,
            revision: None,
            results: results.map(StepResult::from).collect(),
        }
    }
}

impl<'a> From<&'a Outcome> for StepResult<'a> {
    fn from(outcome: &'a Outcome) -> Self {
        match outcome {
            Outcome::Put(_) => Self::Put {},
            Outcome::DeleteRange(response) => Self::Deleted {
                deleted: response.deleted,
            },
            Outcome::Add(added) => Self::Added { value: added.value },
            Outcome::Range(response) => Self::Items {
                items: response.kvs.iter().map(Item::from).collect(),
                more: response.more,
            },
            Outcome::Txn(response) => Self::Txn(response.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(json: &str) -> Result<TxnRequest, String> {
        let txn: Txn = serde_json::from_str(json).map_err(|error| error.to_string())?;
        txn.try_into()
            .map_err(|problem: Problem| format!("{problem:?}"))
    }

    #[test]
    fn a_transaction_has_the_form_of_the_documentation() {
        let txn = parse(
            r#"{"if":[{"key":"a","revision":3},{"prefix":"p/","exists":false},
                      {"key":"b","version":2,"is":">"}],
                "then":[{"put":{"key":"a","value":"1","ttl":"30s"}},{"delete":{"prefix":""}},{"put":{"key":"b","value":"","ttl":5}},
                        {"add":{"key":"n","by":-2}}],
                "else":[{"get":{"key":"a"}},{"txn":{"then":[{"put":{"key_base64":"/w==","value":""}}]}}]}"#,
        )
        .unwrap();
        assert_eq!(txn.compare[0].target_union, Some(Operand::ModRevision(3)));
        assert_eq!(txn.compare[1].range_end, b"p0");
        assert_eq!(txn.compare[2].result, i32::from(CompareResult::Greater));
        let Some(Operation::Put(put)) = &txn.success[0].request else {
            panic!("a put");
        };
        assert_eq!((put.ttl, &put.value[..]), (30, &b"1"[..]));
        let Some(Operation::Txn(nested)) = &txn.failure[1].request else {
            panic!("a transaction");
        };
        assert_eq!(nested.success.len(), 1);
    }

    #[test]
    fn what_is_not_understood_is_refused() {
        for bad in [
            r#"{"when":[]}"#,
            r#"{"if":[{"key":"a"}]}"#,
            r#"{"if":[{"revision":3}]}"#,
            r#"{"if":[{"key":"a","prefix":"b","revision":3}]}"#,
            r#"{"then":[{"put":{"key":"a"}}]}"#,
            r#"{"then":[{"put":{"prefix":"a","value":""}}]}"#,
            r#"{"then":[{"put":{"key":"a","value":"","ttl":"soon"}}]}"#,
            r#"{"then":[{"put":{"key":"a","value":"","lease":"x"}}]}"#,
            r#"{"then":[{"put":{"key_base64":"?","value":""}}]}"#,
            r#"{"then":[{"jump":{"key":"a"}}]}"#,
            r#"{"if":[{"key":"a","exists":true,"revision":3}]}"#,
            r#"{"if":[{"key":"a","exists":true,"is":"!="}]}"#,
            r#"{"then":[{"put":{"key":"a","value":"","tll":"30s"}}]}"#,
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
