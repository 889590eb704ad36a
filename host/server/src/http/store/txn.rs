//! `/txn`: evaluates comparisons, then runs either the `then` or the `else` operations.

use std::time::Duration;

use axum::Json;
use axum::body::Body;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use rkv_api::store::{Comparison, Condition, Put, Step, StepResult, Ttl, Txn, TxnResult};
use rkv_api::text::decode_input;
use rkv_kv_api::etcd::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, Operand, Operation, Outcome,
    PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use rkv_kv_api::{Add, prefix_end};

use crate::http::common::Api;
use crate::http::common::json::{Values, items};
use crate::http::common::options::Forwarded;
use crate::http::common::parameters::{parse_duration, whole_seconds};
use crate::request::Problem;
use crate::request::content::without_mark;

pub(crate) async fn execute(
    api: Api,
    Forwarded(command): Forwarded,
    body: Body,
) -> Result<Json<TxnResult>, Problem> {
    let limit = api.limits.max_body_bytes;
    let body = api.bodies.read(body, "the body", limit).await?;
    let txn: Txn = serde_json::from_slice(without_mark(&body.bytes))
        .map_err(|error| invalid(format!("the body is not a transaction: {error}")))?;
    let (revision, response) = api.kv.txn(request(txn)?, command).await?;
    Ok(Json(TxnResult {
        succeeded: response.succeeded,
        revision,
        results: results(response),
    }))
}

fn invalid(detail: impl Into<String>) -> Problem {
    Problem::bad_request(detail)
}

/// Converts a key or a prefix to a range in etcd's notation.
fn range(
    key: Option<String>,
    key_base64: Option<String>,
    prefix: Option<impl Into<Vec<u8>>>,
) -> Result<(Vec<u8>, Vec<u8>), Problem> {
    let key = decode_input("key", key, key_base64).map_err(invalid)?;
    match (key, prefix.map(Into::into)) {
        (Some(key), None) => Ok((key, Vec::new())),
        (None, Some(prefix)) => {
            let end = prefix_end(&prefix);
            let first = if prefix.is_empty() { vec![0] } else { prefix };
            Ok((first, end))
        }
        _ => {
            let detail = "each condition and operation has one of key, key_base64 and prefix";
            Err(invalid(detail))
        }
    }
}

fn single(key: Option<String>, key_base64: Option<String>) -> Result<Vec<u8>, Problem> {
    range(key, key_base64, None::<String>).map(|(key, _)| key)
}

pub(crate) fn bytes(base64: &str) -> Result<Vec<u8>, Problem> {
    let decoded = BASE64_STANDARD.decode(base64);
    decoded.map_err(|error| invalid(format!("`{base64}` is not base64: {error}")))
}

pub(crate) fn lease_id(text: &str) -> Result<i64, Problem> {
    let id = text.parse();
    id.map_err(|_| invalid(format!("`{text}` is not the id of a lease")))
}

fn request(txn: Txn) -> Result<TxnRequest, Problem> {
    let wrapped = |step| {
        operation(step).map(|operation| RequestOp {
            request: Some(operation),
        })
    };
    let steps = |steps: Vec<Step>| steps.into_iter().map(wrapped).collect::<Result<_, _>>();
    Ok(TxnRequest {
        compare: txn
            .r#if
            .into_iter()
            .map(compare)
            .collect::<Result<_, _>>()?,
        success: steps(txn.then)?,
        failure: steps(txn.r#else)?,
    })
}

/// The field of the key to compare, and the operand. The condition must name exactly one field.
fn target(condition: &Condition) -> Result<(CompareTarget, Operand), Problem> {
    let mut targets = Vec::new();
    let mut add = |target, operand: Option<Operand>| {
        targets.extend(operand.map(|operand| (target, operand)));
    };
    add(
        CompareTarget::Version,
        condition.exists.map(|_| Operand::Version(0)),
    );
    add(
        CompareTarget::Version,
        condition.version.map(Operand::Version),
    );
    add(
        CompareTarget::Mod,
        condition.revision.map(Operand::ModRevision),
    );
    add(
        CompareTarget::Create,
        condition.create_revision.map(Operand::CreateRevision),
    );
    let value = condition
        .value
        .as_ref()
        .map(|value| value.clone().into_bytes());
    add(CompareTarget::Value, value.map(Operand::Value));
    let value = condition.value_base64.as_deref().map(bytes).transpose()?;
    add(CompareTarget::Value, value.map(Operand::Value));
    let lease = condition.lease.as_deref().map(lease_id).transpose()?;
    add(CompareTarget::Lease, lease.map(Operand::Lease));
    match <[_; 1]>::try_from(targets) {
        Ok([target]) => Ok(target),
        Err(_) => {
            let detail = "each condition has one of exists, revision, create_revision, version, value, \
                              value_base64 and lease: write several conditions instead";
            Err(invalid(detail))
        }
    }
}

fn compare(condition: Condition) -> Result<Compare, Problem> {
    let (target, operand) = target(&condition)?;
    let result = match (condition.exists, condition.is) {
        (Some(true), None) => CompareResult::Greater,
        (Some(false), None) => CompareResult::Equal,
        (Some(_), Some(_)) => {
            let detail = "`exists` is true or false, and takes no `is`";
            return Err(invalid(detail));
        }
        (None, None | Some(Comparison::Equal)) => CompareResult::Equal,
        (None, Some(Comparison::NotEqual)) => CompareResult::NotEqual,
        (None, Some(Comparison::Less)) => CompareResult::Less,
        (None, Some(Comparison::Greater)) => CompareResult::Greater,
    };
    let (key, range_end) = range(condition.key, condition.key_base64, condition.prefix)?;
    Ok(Compare {
        result: result.into(),
        target: target.into(),
        key,
        target_union: Some(operand),
        range_end,
    })
}

pub(crate) fn operation(step: Step) -> Result<Operation, Problem> {
    Ok(match step {
        Step::Put(put) => Operation::Put(put_request(put)?),
        Step::Delete(delete) => {
            let prefix =
                decode_input("prefix", delete.prefix, delete.prefix_base64).map_err(invalid)?;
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
        Step::Txn(txn) => Operation::Txn(request(txn)?),
    })
}

fn put_request(put: Put) -> Result<PutRequest, Problem> {
    let value = decode_input("value", put.value, put.value_base64).map_err(invalid)?;
    let value = value.ok_or_else(|| invalid("a put has either value or value_base64"))?;
    if put.keep_lease && (put.ttl.is_some() || put.lease.is_some()) {
        return Err(invalid("a put with keep_lease has neither ttl nor lease"));
    }
    let ttl = match put.ttl {
        None => 0,
        Some(ttl) => {
            let duration = match &ttl {
                Ttl::Seconds(seconds) => Some(Duration::from_secs(*seconds)),
                Ttl::Text(text) => parse_duration(text),
            };
            let seconds = duration.map(whole_seconds).filter(|seconds| *seconds > 0);
            seconds.ok_or_else(|| invalid("a ttl is text such as 30s, longer than 0"))?
        }
    };
    Ok(PutRequest {
        key: single(put.key, put.key_base64)?,
        value,
        ttl,
        lease: put.lease.as_deref().map(lease_id).transpose()?.unwrap_or(0),
        ignore_lease: put.keep_lease,
        ..PutRequest::default()
    })
}

fn results(response: TxnResponse) -> Vec<StepResult> {
    let outcomes = response
        .responses
        .into_iter()
        .filter_map(|step| step.response);
    outcomes.map(result).collect()
}

pub(crate) fn result(outcome: Outcome) -> StepResult {
    let mut result = StepResult::default();
    match outcome {
        Outcome::Put(_) => {}
        Outcome::DeleteRange(response) => result.deleted = Some(response.deleted),
        Outcome::Add(added) => result.value = Some(added.value),
        Outcome::Range(response) => {
            result.items = Some(items(response.kvs, Values::Whole));
            result.more = Some(response.more);
        }
        Outcome::Txn(response) => {
            result.succeeded = Some(response.succeeded);
            result.results = Some(results(response));
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(json: &str) -> Result<TxnRequest, String> {
        let txn: Txn = serde_json::from_str(json).map_err(|error| error.to_string())?;
        request(txn).map_err(|problem| format!("{problem:?}"))
    }

    #[test]
    fn a_transaction_in_the_documented_json_format_is_parsed() {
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
    fn transactions_with_unknown_missing_or_conflicting_fields_are_refused() {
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
