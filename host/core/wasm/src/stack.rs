//! The stack of a trap as text, with files and lines if the module has debug information.

use std::collections::HashMap;
use std::fmt;
use std::ops::Range;

use addr2line::gimli::{self, Dwarf, EndianSlice, LittleEndian};
use parking_lot::Mutex;
use wasmparser::{Parser, Payload};
use wasmtime::FrameInfo;

/// The most places whose text is remembered.
const MAX_KNOWN: usize = 4_096;

/// The paths of Rust's standard library begin with this.
const STANDARD_LIBRARY: &str = "/rustc/";

/// `rkv module build` gives the author's folder this path.
const OWN_FOLDER: &str = "/rkv/";

type Lines<'a> = addr2line::Context<EndianSlice<'a, LittleEndian>>;

/// The DWARF of one core module.
#[derive(Default)]
struct Part {
    /// The position of its code in the component.
    code: Range<usize>,
    sections: HashMap<String, Box<[u8]>>,
}

/// The debug information of a component. wasmtime could read it too, but would do so at each draw of random bytes, which looks at the stack.
#[derive(Default)]
pub(crate) struct DebugInfo {
    parts: Vec<Part>,
    /// The text for each position in the component. Reading DWARF takes milliseconds, while other commands wait.
    known: Mutex<HashMap<usize, String>>,
}

impl DebugInfo {
    pub(crate) fn of(wasm: &[u8]) -> Self {
        let mut parts: Vec<Part> = Vec::new();
        for payload in Parser::new(0).parse_all(wasm).map_while(Result::ok) {
            match (payload, parts.last_mut()) {
                (Payload::ModuleSection { .. }, _) => parts.push(Part::default()),
                (Payload::CodeSectionStart { range, .. }, Some(part)) => part.code = range,
                (Payload::CustomSection(section), Some(part))
                    if section.name().starts_with(".debug_") =>
                {
                    part.sections
                        .insert(section.name().to_owned(), section.data().into());
                }
                _ => {}
            }
        }
        parts.retain(|part| !part.sections.is_empty());
        Self {
            parts,
            ..Self::default()
        }
    }

    /// A line for each frame, innermost first. Each line begins with a line break.
    pub(crate) fn describe(&self, frames: &[FrameInfo]) -> String {
        let (mut known, mut opened) = (self.known.lock(), HashMap::new());
        if known.len() > MAX_KNOWN {
            known.clear();
        }
        let mut text = String::new();
        for frame in frames {
            let position = frame.module_offset().unwrap_or_default();
            let Some(part) = self.parts.iter().find(|part| part.code.contains(&position)) else {
                text += &named(frame);
                continue;
            };
            let found: &String = known.entry(position).or_insert_with(|| {
                let lines = opened.entry(part.code.start).or_insert_with(|| part.open());
                let located = lines
                    .as_ref()
                    .ok()
                    .and_then(|lines| locate(lines, position - part.code.start));
                located.unwrap_or_else(|| named(frame))
            });
            text += found;
        }
        text
    }
}

impl Part {
    fn open(&self) -> Result<Lines<'_>, gimli::Error> {
        let section = |id: gimli::SectionId| {
            let bytes = self
                .sections
                .get(id.name())
                .map_or(&[][..], |bytes| &bytes[..]);
            Ok::<_, gimli::Error>(EndianSlice::new(bytes, LittleEndian))
        };
        Lines::from_dwarf(Dwarf::load(section)?)
    }
}

fn named(frame: &FrameInfo) -> String {
    match frame.func_name() {
        Some(name) => format!("\n  at {:#}", rustc_demangle::demangle(name)),
        None => format!("\n  at function {}", frame.func_index()),
    }
}

/// The function at an address, and those that are inlined there. Leaves out the standard library.
fn locate(lines: &Lines<'_>, address: usize) -> Option<String> {
    let mut frames = lines.find_frames(address as u64).skip_all_loads().ok()?;
    let mut text = None::<String>;
    while let Some(frame) = frames.next().ok()? {
        let Some((file, line)) = frame.location.and_then(|place| place.file.zip(place.line)) else {
            continue;
        };
        let text = text.get_or_insert_default();
        if !file.starts_with(STANDARD_LIBRARY) {
            let name = frame
                .function
                .as_ref()
                .and_then(|function| function.raw_name().ok());
            let name = rustc_demangle::demangle(name.as_deref().unwrap_or("?"));
            *text += &format!(
                "\n  at {name:#} ({}:{line})",
                file.strip_prefix(OWN_FOLDER).unwrap_or(file)
            );
        }
    }
    text
}

impl fmt::Debug for DebugInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DWARF of {} modules", self.parts.len())
    }
}

/// Whether a line is a frame of a stack, as the host, JavaScript, Python or Go prints it.
pub fn is_frame(line: &str) -> bool {
    let rest = line.trim_start();
    line.starts_with('\t')
        || rest.len() < line.len() && (rest.starts_with("at ") || rest.starts_with("File \""))
}
