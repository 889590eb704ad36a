//! Reads a YAML or JSON file of settings as a flat list.

use std::collections::{BTreeMap, BTreeSet};

use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};

/// Limit on nested sections and lists. etcd's file has three levels.
const MAX_DEPTH: usize = 6;

/// Limit on the settings, counted in bytes, with aliases expanded and with the keys of their sections.
const MAX_BYTES: usize = 4 << 20;

/// The bytes that an entry counts for in addition to its texts.
const ENTRY_BYTES: usize = 256;

/// A setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    /// The keys of the sections around the setting, and its own key.
    pub(super) keys: Vec<String>,
    /// Empty for null. The items of a list are separated by commas.
    pub(super) value: String,
    /// The first line is 1.
    pub(super) line: usize,
}

/// A line, and what is wrong with it.
type Fault = (usize, String);

/// The settings of a file.
pub(super) fn entries(text: &str) -> Result<Vec<Entry>, Fault> {
    // etcd's parser accepts a closing bracket below the start of its key, as in etcd's sample file. YAML 1.2 does not.
    let indented = |line: &str| match line.trim() {
        bracket @ ("]" | "}") => format!("{bracket:>16}\n"),
        _ => format!("{line}\n"),
    };
    let lines = text.trim_start_matches('\u{feff}').lines();
    let text: String = lines.map(indented).collect();
    let mut reader = Reader {
        parser: Parser::new_from_str(&text),
        anchors: BTreeMap::new(),
        line: 1,
        bytes: 0,
    };
    reader.stream()
}

struct Reader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    anchors: BTreeMap<usize, Vec<Entry>>,
    /// The line of the latest event.
    line: usize,
    bytes: usize,
}

impl<'a> Reader<'a> {
    fn fault<T>(&self, reason: &str) -> Result<T, Fault> {
        Err((self.line, reason.to_owned()))
    }

    fn event(&mut self) -> Result<Event<'a>, Fault> {
        match self.parser.next_event() {
            Some(Ok((event, span))) => {
                self.line = span.start.line();
                Ok(event)
            }
            Some(Err(error)) => {
                let reason = format!("this is not YAML: {}", error.info());
                Err((error.marker().line(), reason))
            }
            None => self.fault("the file ends too early"),
        }
    }

    /// Counts entries that were made or copied.
    fn count(&mut self, entries: &[Entry]) -> Result<(), Fault> {
        for entry in entries {
            let keys: usize = entry.keys.iter().map(String::len).sum();
            self.bytes += ENTRY_BYTES + keys + entry.value.len();
        }
        if self.bytes > MAX_BYTES {
            return self.fault("there are too many settings or aliases. Keep only those of etcd");
        }
        Ok(())
    }

    fn stream(&mut self) -> Result<Vec<Entry>, Fault> {
        let mut all: Vec<Entry> = Vec::new();
        loop {
            let mut entries = match self.event()? {
                Event::StreamEnd => return Ok(all),
                Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd => continue,
                event => self.node(event, 0)?,
            };
            entries.retain(|entry| !entry.keys.is_empty() || !entry.value.is_empty());
            if entries.iter().any(|entry| entry.keys.is_empty()) {
                return self.fault("write each setting as NAME: VALUE");
            }
            if !all.is_empty() && !entries.is_empty() {
                return self.fault("this is a second document. Remove the line with ---");
            }
            all.extend(entries);
        }
    }

    /// The entries of the node that begins with `event`. A scalar or a list is one entry without keys.
    fn node(&mut self, event: Event<'a>, depth: usize) -> Result<Vec<Entry>, Fault> {
        if depth > MAX_DEPTH {
            return self.fault("this is nested more deeply than any setting of etcd");
        }
        let line = self.line;
        let alone = |value: String| {
            let keys = Vec::new();
            vec![Entry { keys, value, line }]
        };
        let (anchor, entries) = match event {
            Event::Scalar(text, style, anchor, _) => {
                let is_null = style == ScalarStyle::Plain && super::has("~ null Null NULL", &text);
                let text = if is_null { "" } else { &text };
                (anchor, alone(text.trim_end_matches('\n').to_owned()))
            }
            Event::SequenceStart(anchor, _) => (anchor, alone(self.list(depth)?)),
            Event::MappingStart(anchor, _) => (anchor, self.section(depth)?),
            Event::Alias(anchor) => match self.anchors.get(&anchor) {
                Some(entries) => (0, entries.clone()),
                None => return self.fault("an alias must follow the end of its anchor's value"),
            },
            _ => return self.fault("a value is missing"),
        };
        self.count(&entries)?;
        // 0 stands for no anchor.
        if anchor != 0 {
            self.anchors.insert(anchor, entries.clone());
        }
        Ok(entries)
    }

    /// The value of a node that must not be a section.
    fn text(&mut self, event: Event<'a>, depth: usize) -> Result<String, Fault> {
        match self.node(event, depth)?.pop() {
            Some(entry) if entry.keys.is_empty() => Ok(entry.value),
            _ => self.fault("a key or an item of a list must be a text"),
        }
    }

    fn list(&mut self, depth: usize) -> Result<String, Fault> {
        let mut items: Vec<String> = Vec::new();
        loop {
            match self.event()? {
                Event::SequenceEnd => return Ok(items.join(",")),
                event => items.push(self.text(event, depth + 1)?),
            }
        }
    }

    fn section(&mut self, depth: usize) -> Result<Vec<Entry>, Fault> {
        let mut own: Vec<Entry> = Vec::new();
        let mut merged: Vec<Entry> = Vec::new();
        let mut keys: BTreeSet<String> = BTreeSet::new();
        loop {
            let key = match self.event()? {
                Event::MappingEnd => break,
                event => self.text(event, depth + 1)?,
            };
            let line = self.line;
            let event = self.event()?;
            let entries = self.node(event, depth + 1)?;
            if key == "<<" {
                merged.extend(entries);
                continue;
            }
            for mut entry in entries {
                if entry.keys.is_empty() {
                    entry.line = line;
                }
                entry.keys.insert(0, key.clone());
                self.count(std::slice::from_ref(&entry))?;
                own.push(entry);
            }
            keys.insert(key);
        }
        if merged.iter().any(|entry| entry.keys.is_empty()) {
            return self.fault("<< takes the alias of one section");
        }
        merged.retain(|entry| !keys.contains(&entry.keys[0]));
        merged.extend(own);
        Ok(merged)
    }
}
