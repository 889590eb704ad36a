//! `rkv machine call` and `rkv machine query`.

use std::io::{self, IsTerminal, Write};
use std::path::Path;

use rkv_client::live::Update;
use rkv_client::tables::Schema;
use rkv_client::{Client, Error};
use serde_json::json;

use super::lines::{self, Callee};
use super::tables::print_json;
use crate::args::{Call, Request};
use crate::common::input::{REQUEST, read, read_text};
use crate::common::output::{Output, say, while_read};

pub(super) async fn call(client: &Client, output: Output, call: Call) -> anyhow::Result<()> {
    let body = body(&call.request)?;
    let client = &caller(client, &call.request);
    if let Some(path) = &call.request.lines {
        let function = call.request.function.as_deref();
        let is_query = is_query(client, &call.request).await?;
        return lines::run(client, Callee { function, is_query }, path).await;
    }
    let Some(function) = &call.request.function else {
        let response = output.response(if call.deletes {
            client.apply_deletion(body).await
        } else {
            client.apply_bytes(body).await
        })?;
        return response.map_or(Ok(()), |response| print_raw(&response));
    };
    if call.request.watch {
        return watch(client, output, function, body).await;
    }
    let answer = if call.request.subject.is_some() {
        // An end user may not read the schema. To it, a command looks like a closed query.
        match client.ask_bytes(function, body.clone()).await {
            Err(error) if error.code() == Some("permission_denied") => None,
            answer => Some(answer?),
        }
    } else {
        let schema: Schema = client.schema().await.map_err(suggest_raw)?;
        if schema.queries.contains_key(function) {
            Some(client.ask_bytes(function, body.clone()).await?)
        } else {
            None
        }
    };
    let result = match answer {
        Some(answer) => Some(answer),
        // For an unknown name, the node's error lists the commands and queries.
        None => output.response(client.command_bytes(function, body).await)?,
    };
    result.map_or(Ok(()), |result| print_result(output, &result))
}

/// Whether the function of `--lines` is a query. Fails for an unknown name, for which every line would be refused.
async fn is_query(client: &Client, request: &Request) -> Result<bool, Error> {
    let Some(function) = &request.function else {
        return Ok(false);
    };
    if request.subject.is_none() {
        let schema: Schema = client.schema().await.map_err(suggest_raw)?;
        let is_query = schema.queries.contains_key(function);
        if is_query || schema.commands.contains_key(function) {
            return Ok(is_query);
        }
    }
    let Err(error) = client.ask_bytes(function, "{}").await else {
        return Ok(true);
    };
    match error.code() {
        Some("permission_denied") if request.subject.is_some() => Ok(false),
        // The query has run, but needs other arguments.
        Some("refused" | "trapped") => Ok(true),
        _ => Err(error),
    }
}

fn caller(client: &Client, request: &Request) -> Client {
    match &request.subject {
        Some(subject) => client.as_end_user(subject),
        None => client.clone(),
    }
}

pub(super) async fn query(client: &Client, output: Output, request: Request) -> anyhow::Result<()> {
    let body = body(&request)?;
    let client = &caller(client, &request);
    if let Some(path) = &request.lines {
        let (function, is_query) = (request.function.as_deref(), true);
        return lines::run(client, Callee { function, is_query }, path).await;
    }
    let Some(function) = &request.function else {
        return print_raw(&client.query_bytes(body).await?);
    };
    if request.watch {
        return watch(client, output, function, body).await;
    }
    let result = client.ask_bytes(function, body).await;
    print_result(output, &result.map_err(suggest_raw)?)
}

/// Prints one line for each result of a live query. A refusal goes to standard error, unless the output is JSON.
async fn watch(
    client: &Client,
    output: Output,
    function: &str,
    body: Vec<u8>,
) -> anyhow::Result<()> {
    let mut live = client.live_bytes(function, body);
    while_read(async {
        loop {
            let Update { index, result, .. } = live.next_bytes().await.map_err(suggest_raw)?;
            match (result.as_deref().map(String::from_utf8_lossy), output.json) {
                (Ok(json), false) => print_json(&json)?,
                (Ok(json), true) => print_json(&format!(r#"{{"index":{index},"result":{json}}}"#))?,
                (Err(failure), false) => {
                    let data = failure.data().map(|data| format!(" (data: {data})"));
                    let (text, code) = (failure.text(), failure.code);
                    let data = data.unwrap_or_default();
                    say(&format!("refused: {text} (code {code}){data}"));
                }
                (Err(failure), true) => {
                    let mut refused = json!({ "code": failure.code, "message": failure.text() });
                    if let Some(data) = failure.data() {
                        refused["data"] = data;
                    }
                    print_json(&json!({ "index": index, "refused": refused }).to_string())?;
                }
            }
        }
    })
    .await
}

/// `--raw -` sends a dash instead of reading standard input, because a dash may be a valid message.
fn body(request: &Request) -> anyhow::Result<Vec<u8>> {
    let read = |path: &Path| match request.function {
        Some(_) => read_text(path, REQUEST).map(String::into_bytes),
        None => read(path, REQUEST),
    };
    match (&request.raw, &request.file, request.arguments.as_str()) {
        (Some(raw), _, _) => Ok(raw.as_bytes().to_vec()),
        (None, Some(file), _) => read(file),
        (None, None, "-") => read(Path::new("-")),
        (None, None, arguments) => Ok(arguments.as_bytes().to_vec()),
    }
}

/// Adds the way out if the user has named a function of a machine that is not a service.
fn suggest_raw(mut error: Error) -> Error {
    if let Error::Refused { problem, .. } = &mut error
        && problem.code == "no_schema"
    {
        problem.detail += ". --raw sends a message in the module's own encoding";
    }
    error
}

/// A function without a result returns `null`, which is printed only with `--output json`.
fn print_result(output: Output, json: &[u8]) -> anyhow::Result<()> {
    if !output.json && json == b"null" {
        return Ok(());
    }
    print_json(&String::from_utf8_lossy(json))
}

/// Adds a line break only on a terminal, so that a pipe gets exactly the module's bytes.
fn print_raw(bytes: &[u8]) -> anyhow::Result<()> {
    let mut stdout = io::stdout();
    stdout.write_all(bytes)?;
    if stdout.is_terminal() {
        stdout.write_all(b"\n")?;
    }
    Ok(())
}
