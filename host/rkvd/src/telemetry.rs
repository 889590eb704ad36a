//! Logging to standard error.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use clap::ValueEnum;
use rkv_metrics::stderr::{self, Stderr};
use tracing_subscriber::filter::{LevelFilter, ParseError, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, fmt};

/// The levels for a filter that is not understood and has no level of its own.
const FALLBACK: &str = "info,openraft=error";

/// How long the end of the process, or a panic, waits for a blocked standard error.
const LAST_WORDS_DEADLINE: Duration = Duration::from_secs(2);

/// The target of warnings about settings, which no filter hides.
const SETTINGS: &str = "rkvd::settings";

/// The beginnings of the names of the crates that log.
const CRATES: &str = "rkv openraft axum cranelift h2 hyper mio redb regalloc reqwest rustls tokio tonic tower tungstenite wasmtime";

const VALID: &str =
    "Use off, error, warn, info, debug or trace, alone or for a target, as in info,rkv=debug";

/// Format of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// Human on a terminal, JSON elsewhere.
    Auto,
    /// Text.
    Human,
    /// One JSON object per line.
    Json,
}

/// Checks a log filter. Used as a value parser for flags.
///
/// # Errors
/// If the filter is invalid.
pub(crate) fn filter(text: &str) -> Result<String, String> {
    match targets(text) {
        Ok(_) => Ok(text.to_owned()),
        Err(_) => Err(VALID.to_owned()),
    }
}

/// A warning if a part of a filter is neither a level nor a target. The parser takes any word for a target, so a misspelt
/// level would turn off the log.
pub(crate) fn doubt(filter: &str) -> Option<String> {
    let is_understood = |part: &str| {
        let is_target = CRATES.split(' ').any(|name| part.starts_with(name));
        is_level(part) || is_target && !part.ends_with('=')
    };
    let part = parts(filter).find(|part| !is_understood(part))?;
    Some(format!(
        "--log has {part:?}, which is no level and no target of rkv. {VALID}"
    ))
}

/// Logs warnings about settings.
pub(crate) fn warn(warnings: &[String]) {
    for warning in warnings {
        tracing::warn!(target: SETTINGS, "{warning}");
    }
}

fn parts(filter: &str) -> impl Iterator<Item = &str> {
    filter
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
}

fn is_level(part: &str) -> bool {
    part.parse::<LevelFilter>().is_ok()
}

fn targets(filter: &str) -> Result<Targets, ParseError> {
    let mut all: Vec<&str> = parts(filter).collect();
    if doubt(filter).is_some() && !parts(filter).any(is_level) {
        all.insert(0, FALLBACK);
    }
    let targets: Targets = all.join(",").parse()?;
    Ok(targets.with_target(SETTINGS, LevelFilter::WARN))
}

/// Starts logging. `filter` has levels by target, such as `info,rkv=debug`.
///
/// # Errors
/// If the filter is invalid.
pub(crate) fn start(filter: &str, format: LogFormat) -> Result<(), ParseError> {
    let targets = targets(filter)?;
    let is_terminal = io::stderr().is_terminal();
    let lines = fmt::layer()
        .with_ansi(is_terminal)
        .with_writer(Stderr::default);
    let is_human = match format {
        LogFormat::Auto => is_terminal,
        LogFormat::Human => true,
        LogFormat::Json => false,
    };
    let lines = if is_human {
        lines.boxed()
    } else {
        lines.json().flatten_event(true).boxed()
    };
    tracing_subscriber::registry()
        .with(lines.with_filter(targets))
        .init();
    Ok(())
}

/// From now on, a thread writes the log and the messages of panics, so that a blocked standard error blocks nothing else.
///
/// # Errors
/// If the thread cannot be started.
pub(crate) fn write_in_background() -> io::Result<()> {
    stderr::start(|lines| {
        tracing::warn!(lines, "standard error has not taken some lines of this log")
    })?;
    std::panic::set_hook(Box::new(|panic| {
        let thread = std::thread::current();
        let mut text = format!(
            "thread '{}' {panic}\n",
            thread.name().unwrap_or("<unnamed>")
        );
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            text.push_str(&backtrace.to_string());
        }
        last_words(&text);
    }));
    Ok(())
}

/// Writes `text` after the log so far, and waits for that unless standard error is blocked. The process may end afterwards.
pub(crate) fn last_words(text: &str) {
    // There is no other place to report a failure.
    let _ = Stderr.write_all(text.as_bytes());
    rkv_map::blocking(|| stderr::flush(LAST_WORDS_DEADLINE));
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn a_misspelt_level_gets_a_warning_and_does_not_turn_off_the_log() {
        for text in ["warning", "inof", "rvk=debug", "rkv=debug,verbose"] {
            assert!(doubt(text).unwrap().contains(VALID), "{text}");
            let targets = targets(text).unwrap();
            assert!(targets.would_enable("rkv_raft", &Level::INFO), "{text}");
        }
        assert_eq!(filter("rkv=loud").unwrap_err(), VALID);
    }

    #[test]
    fn a_valid_log_filter_hides_other_targets_but_keeps_warnings_about_settings() {
        for text in ["off", "ERROR", "rkv::module=trace", "error, h2=debug,"] {
            assert_eq!(doubt(text), None);
            let targets = targets(text).unwrap();
            assert!(!targets.would_enable("rkv_raft", &Level::WARN), "{text}");
            assert!(targets.would_enable(SETTINGS, &Level::WARN), "{text}");
        }
    }
}
