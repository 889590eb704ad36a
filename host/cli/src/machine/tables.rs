//! Prints the JSON and the jobs of a service.

use std::io::{self, Write};

use rkv_client::Error;
use rkv_client::tables::Job;

use crate::common::output::shown;

/// Prints JSON on one line. Escapes the control characters that JSON allows, because a terminal would obey them.
pub(super) fn print_json(json: &str) -> anyhow::Result<()> {
    let mut line = String::with_capacity(json.len());
    for character in json.chars() {
        match character {
            '\n' | '\r' | '\t' => line.push(' '),
            _ if character.is_control() => line += &format!("\\u{:04x}", u32::from(character)),
            _ => line.push(character),
        }
    }
    Ok(writeln!(io::stdout(), "{line}")?)
}

/// The code with which the service itself has refused a call.
pub(super) fn failure_code(error: &Error) -> Option<u32> {
    match error {
        Error::Refused { problem, .. } => Some(problem.failure.as_ref()?.code),
        _ => None,
    }
}

/// Describes a job in one line.
pub(super) fn job(job: &Job) -> String {
    let what = match &job.index {
        Some(index) => format!("the index {}.{index}", job.table),
        None => format!("the rows of {}", job.table),
    };
    let state = match job.state.as_str() {
        "full" => "waits for room: raise --quota-mb, or delete rows",
        "unused" => "waits for a module that has the table",
        "failed" => {
            "has failed, and waits for the next activation or `rkv machine retry`: see `rkv machine logs`"
        }
        other => other,
    };
    let line = format!(
        "job: {} {what}, {} rows so far, {state}",
        job.kind, job.rows
    );
    shown(line.as_bytes())
}

/// The schema of a service that has nothing but the given fields.
#[cfg(test)]
pub(super) fn schema_with(fields: serde_json::Value) -> rkv_client::tables::Schema {
    let mut schema = serde_json::json!({
        "tables": {}, "commands": {}, "queries": {}, "events": {}, "types": {}, "columns": {}, "hidden_fields": {},
        "unused_tables": [], "jobs": [], "set_aside": [], "backlogs": {}, "retries": {"count": 0, "next": []},
    });
    let serde_json::Value::Object(fields) = fields else {
        panic!("the fields must be an object");
    };
    schema.as_object_mut().unwrap().extend(fields);
    serde_json::from_value(schema).unwrap()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_line_of_a_waiting_job_shows_the_reason() {
        let json = r#"{"kind":"build","table":"a\n","index":"b","state":"full","rows":5}"#;
        let line = job(&serde_json::from_str(json).unwrap());
        assert!(line.starts_with("job: build the index a\\n.b, 5 rows so far, waits for room"));
    }
}
