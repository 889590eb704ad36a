//! What an instance writes to its machine's log: through `rkv:fsm/log`, standard output and standard error, and by
//! trapping. No result depends on it.

use std::sync::Arc;

use rkv_types::ModuleId;
use wasmtime::WasmBacktrace;

use crate::messages::{Messages, TRAP};
use crate::stack::DebugInfo;
use crate::trap::shorten;

/// The number of messages that a module may log during one call. More are dropped.
const MESSAGES_PER_CALL: u32 = 64;
/// The maximum length of a message. Longer ones are truncated.
const MESSAGE_BYTES: usize = 1 << 10;
/// The maximum length of the two messages about a trap: the end of standard error, and the backtrace.
const TRAP_BYTES: usize = 4 << 10;

/// The names of the levels, from 1 on.
const LEVELS: [&str; 5] = ["error", "warn", "info", "debug", "trace"];
const ERROR: u32 = 1;
pub(crate) const WARN: u32 = 2;
const INFO: u32 = 3;

/// Standard output or standard error.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Stream {
    Output,
    Error,
}

/// The log of one instance. The default is a placeholder that keeps nothing.
#[derive(Debug, Default)]
pub(crate) struct Output {
    log: Option<(ModuleId, Messages)>,
    pub(crate) debug_info: Option<Arc<DebugInfo>>,
    logged: u32,
    /// Whether only traps are logged.
    pub(crate) is_muted: bool,
    /// The unfinished line of standard output.
    line: Vec<u8>,
    /// The end of standard error. It waits for the end of the call, because it may be the message of a trap.
    errors: Vec<u8>,
}

impl Output {
    pub(crate) fn new(module: ModuleId, messages: Messages) -> Self {
        Self {
            log: Some((module, messages)),
            ..Self::default()
        }
    }

    /// Whether the present call may log another message.
    pub(crate) fn has_room(&self) -> bool {
        self.logged < MESSAGES_PER_CALL && !self.is_muted
    }

    /// Logs a message of the module, within the limits.
    pub(crate) fn log(&mut self, level: u32, message: &str) {
        if self.has_room() {
            self.logged += 1;
            self.add(level, shorten(message, MESSAGE_BYTES));
        }
    }

    fn log_lines(&mut self, level: u32, bytes: &[u8]) {
        let lines = bytes.split(|byte| *byte == b'\n');
        let lines = lines.map(<[u8]>::trim_ascii_end);
        for line in lines.filter(|line| !line.is_empty()) {
            if !self.has_room() {
                return;
            }
            let line = &line[..line.len().min(MESSAGE_BYTES)];
            self.log(level, &String::from_utf8_lossy(line));
        }
    }

    pub(crate) fn write(&mut self, stream: Stream, bytes: &[u8]) {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let (text, ends_line) = match piece.strip_suffix(b"\n") {
                Some(text) => (text, true),
                None => (piece, false),
            };
            let pending = match stream {
                Stream::Output => &mut self.line,
                Stream::Error => &mut self.errors,
            };
            let last_line = pending.iter().rev().take_while(|byte| **byte != b'\n');
            let begun = last_line.count();
            pending.extend(&text[..text.len().min(MESSAGE_BYTES - begun)]);
            if ends_line {
                pending.push(b'\n');
                self.end_line(stream);
            }
        }
    }

    fn end_line(&mut self, stream: Stream) {
        let (level, done) = match stream {
            Stream::Output => (INFO, std::mem::take(&mut self.line)),
            // Leave room for one more line.
            Stream::Error if self.errors.len() > TRAP_BYTES - MESSAGE_BYTES => {
                let older = &self.errors[..self.errors.len() - 2 * MESSAGE_BYTES];
                let end = older.iter().rposition(|byte| *byte == b'\n');
                let end = end.map_or(older.len(), |at| at + 1);
                (WARN, self.errors.drain(..end).collect())
            }
            Stream::Error => return,
        };
        self.log_lines(level, &done);
    }

    /// Must follow each call into the module. `failure` is why the call has no result.
    pub(crate) fn end_call(&mut self, failure: Option<(&dyn std::fmt::Display, &wasmtime::Error)>) {
        if !self.line.is_empty() {
            self.end_line(Stream::Output);
        }
        if let Some((reason, error)) = failure {
            self.log_trap(reason, error);
        } else if !self.errors.is_empty() {
            let errors = std::mem::take(&mut self.errors);
            self.log_lines(WARN, &errors);
        }
        self.logged = 0;
    }

    /// Not limited by the messages of the call: a module that has printed much must still tell why it failed.
    fn log_trap(&mut self, reason: &dyn std::fmt::Display, error: &wasmtime::Error) {
        let errors = std::mem::take(&mut self.errors);
        if let text @ [_, ..] = errors.trim_ascii() {
            self.add(ERROR, shorten(&String::from_utf8_lossy(text), TRAP_BYTES));
        }
        let mut text = format!("{TRAP}{reason}");
        // The host interrupts a call that breaks a rule of the map, and the reason names that rule.
        if error.downcast_ref() != Some(&wasmtime::Trap::Interrupt) {
            text = format!("{text}: {}", error.root_cause());
        }
        let backtrace = error.downcast_ref::<WasmBacktrace>();
        if let Some((backtrace, debug_info)) = backtrace.zip(self.debug_info.as_ref()) {
            text += &debug_info.describe(backtrace.frames());
        }
        // The node's own log has the trap already.
        if let Some((module, messages)) = &self.log {
            messages.add(*module, LEVELS[0], shorten(&text, TRAP_BYTES));
        }
    }

    fn add(&self, level: u32, message: &str) {
        let Some((module, messages)) = &self.log else {
            return;
        };
        messages.add(*module, LEVELS[level.clamp(1, 5) as usize - 1], message);
        match level {
            1 => tracing::error!(target: "rkv::module", %module, "{message}"),
            2 => tracing::warn!(target: "rkv::module", %module, "{message}"),
            3 => tracing::info!(target: "rkv::module", %module, "{message}"),
            4 => tracing::debug!(target: "rkv::module", %module, "{message}"),
            _ => tracing::trace!(target: "rkv::module", %module, "{message}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logged(call: impl FnOnce(&mut Output)) -> Vec<(&'static str, String)> {
        let messages = Messages::default();
        call(&mut Output::new(ModuleId::default(), messages.clone()));
        let all = messages.after(0).into_iter();
        all.map(|message| (message.level, message.text)).collect()
    }

    #[test]
    fn partial_writes_are_joined_into_lines_of_bounded_length() {
        let found = logged(|output| {
            output.write(Stream::Output, b"one\r\ntw");
            output.write(Stream::Error, b"bad \xff\n");
            output.write(Stream::Output, b"o\n\n");
            (0..3).for_each(|_| output.write(Stream::Output, &[b'x'; 1_000]));
            output.end_call(None);
        });
        let long = "x".repeat(MESSAGE_BYTES);
        let expected = [
            ("info", "one"),
            ("info", "two"),
            ("info", &long),
            ("warn", "bad \u{fffd}"),
        ];
        assert_eq!(
            found,
            expected.map(|(level, text)| (level, text.to_owned()))
        );
    }

    #[test]
    fn the_error_message_before_a_trap_is_logged_despite_excessive_output() {
        let found = logged(|output| {
            for number in 0..10_000 {
                let line = format!("{}\n", "x".repeat(number % 1_500));
                output.write(Stream::Error, line.as_bytes());
                assert!(output.errors.len() <= TRAP_BYTES);
            }
            output.write(Stream::Error, b"KeyError: 'a'\n");
            output.end_call(Some((&"it failed", &wasmtime::Error::msg("unreachable"))));
        });
        let [.., (level, message), (_, trap)] = &found[..] else {
            panic!("{found:?}")
        };
        assert_eq!(found.len(), MESSAGES_PER_CALL as usize + 2);
        assert!(*level == "error" && message.ends_with("\nKeyError: 'a'"));
        assert_eq!(trap, "trap: it failed: unreachable");
    }
}
