//! The newest messages that modules have logged on this node.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use rkv_types::ModuleId;
use rkv_types::clock::now_ms;
use serde::Serialize;

/// The number of messages that are kept. At up to 4 KiB each, they take at most 4 MiB.
const MAX_KEPT: usize = 1_000;

/// The beginning of the host's message about a trap, which has the backtrace.
pub(crate) const TRAP: &str = "trap: ";

/// A message of a module.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Message {
    /// Increases with each message, also across restarts, because it is based on the time in
    /// microseconds since 1970.
    pub id: u64,
    /// When the message was logged, in ms since 1970.
    pub time_ms: u64,
    /// The log level, such as `error`.
    pub level: &'static str,
    /// The module that logged the message.
    pub module: ModuleId,
    /// The text of the message.
    pub text: String,
}

impl Message {
    /// Whether the module has logged an error, such as the message of a panic.
    pub fn is_own_error(&self) -> bool {
        self.level == "error" && !self.text.starts_with(TRAP)
    }
}

/// The newest messages. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Messages(Arc<Mutex<VecDeque<Message>>>);

impl Messages {
    /// Adds a message of a module, or about it.
    pub fn add(&self, module: ModuleId, level: &'static str, text: &str) {
        let (time_ms, mut kept) = (now_ms(), self.0.lock());
        if kept.len() == MAX_KEPT {
            kept.pop_front();
        }
        let last = kept.back().map_or(0, |message| message.id);
        kept.push_back(Message {
            id: (last + 1).max(time_ms * 1_000),
            time_ms,
            level,
            module,
            text: text.to_owned(),
        });
    }

    /// What a module has said about the oldest trap, such as the message of its panic.
    pub fn cause_of_first_trap(&self) -> Option<String> {
        let all = self.after(0);
        let is_cause = |pair: &&[Message]| pair[0].is_own_error() && pair[1].text.starts_with(TRAP);
        Some(all.windows(2).find(is_cause)?[0].text.clone())
    }

    /// The id of the newest message, or 0.
    pub fn last_id(&self) -> u64 {
        self.0.lock().back().map_or(0, |message| message.id)
    }

    /// The last error after the message `id`. For a trap: the module's own message, and the stack. Empty without an error.
    pub fn last_error_after(&self, id: u64) -> String {
        let kept = self.0.lock();
        let later = kept.iter().rev().take_while(|message| message.id > id);
        let mut errors = later.filter(|message| message.level == "error");
        let Some(last) = errors.next() else {
            return String::new();
        };
        match errors
            .next()
            .filter(|own| own.is_own_error() && !last.is_own_error())
        {
            // A runtime has printed the stack of its program. The host sees only the frames of that runtime.
            Some(own) if own.text.lines().any(crate::is_frame) => own.text.clone(),
            Some(own) => format!("{}\n{}", own.text, last.text),
            None => last.text.clone(),
        }
    }

    /// The messages after the one with the id `id`, oldest first.
    pub fn after(&self, id: u64) -> Vec<Message> {
        let kept = self.0.lock();
        let first = kept.partition_point(|message| message.id <= id);
        kept.range(first..).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_messages_are_kept_in_order() {
        let messages = Messages::default();
        for number in 0..MAX_KEPT + 2 {
            messages.add(ModuleId([0; 32]), "info", &number.to_string());
        }
        let all = messages.after(0);
        assert_eq!((all.len(), &all[0].text[..]), (MAX_KEPT, "2"));
        assert!(all.is_sorted_by(|one, next| one.id < next.id));
        let last = messages.after(all[MAX_KEPT - 2].id);
        assert_eq!(last, all[MAX_KEPT - 1..]);
    }

    #[test]
    fn the_last_error_shows_the_script_traceback_instead_of_the_interpreter_stack() {
        let (messages, trap) = (Messages::default(), "trap: unreachable\n  at function 7");
        let python = "Traceback:\n  File \"app.py\", line 3\nKeyError";
        for (own, expected) in [
            (python, python.to_owned()),
            ("panicked", format!("panicked\n{trap}")),
        ] {
            let before = messages.last_id();
            assert_eq!(messages.last_error_after(before), "");
            for (level, text) in [("error", own), ("error", trap), ("info", "later")] {
                messages.add(ModuleId::default(), level, text);
            }
            assert_eq!(messages.last_error_after(before), expected);
        }
    }
}
