//! The part of a client that does not depend on the functions of its service: the files of `template/client`, joined into one.

use rkv_client::tables::Schema;

const ALWAYS: [&str; 10] = [
    include_str!("../../../template/client/api.ts"),
    include_str!("../../../template/client/json.ts"),
    include_str!("../../../template/client/http.ts"),
    include_str!("../../../template/client/batch.ts"),
    include_str!("../../../template/client/order.ts"),
    include_str!("../../../template/client/stream.ts"),
    include_str!("../../../template/client/socket.ts"),
    include_str!("../../../template/client/live.ts"),
    include_str!("../../../template/client/pages.ts"),
    include_str!("../../../template/client/runtime.ts"),
];
const OUTBOX: &str = include_str!("../../../template/client/outbox.ts");
const HOOKS: &str = include_str!("../../../template/client/react.ts");

/// A type of a service gets a `_` after these names. Programs import its name, so this list must not change: a new type of
/// the runtime begins with `Rkv`, and a global type that is not listed here is written as `globalThis.Omit`.
const TAKEN: &str = "ASCII AbortController AbortSignal AlreadyApplied Array AsyncGenerator Bearer BigInt CommandOptions \
    Commands DOMException Date Described Error Headers INTEGER JSON LiveOptions LiveQueries MAX MS Math Number Object Options \
    OutcomeUnknown POST Problem Promise Queries QueryOptions Record Refusal RequestFailed RequestInit Response RkvClient SAFE \
    SILENCE Shape String T TextDecoderStream TimeoutError TypeError URL Uint8Array Update Updates";

fn outbox(schema: &Schema) -> Option<&'static str> {
    (!schema.outboxes.is_empty()).then_some(OUTBOX)
}

/// Leaves out the paragraphs with which the files import and export each other's names.
pub(super) fn code(schema: &Schema, has_hooks: bool) -> String {
    let paragraphs: Vec<&str> = ALWAYS
        .into_iter()
        .chain(outbox(schema))
        .chain(has_hooks.then_some(HOOKS))
        .flat_map(|text| text.trim_end().split("\n\n"))
        .filter(|block| !block.starts_with("import ") && !block.starts_with("export {"))
        .chain(has_hooks.then_some("import * as react from \"react\";"))
        .collect();
    format!("{}\n", paragraphs.join("\n\n"))
}

/// The names that a type of the service cannot have.
pub(super) fn taken_names(schema: &Schema) -> Vec<String> {
    let own = ALWAYS.into_iter().chain([HOOKS]).flat_map(words);
    own.filter(|word| word.starts_with("Rkv"))
        .chain(words(TAKEN))
        .chain(outbox(schema).into_iter().flat_map(words))
        .map(str::to_owned)
        .collect()
}

fn words(code: &str) -> impl Iterator<Item = &str> {
    code.lines()
        .filter(|line| !line.trim_start().starts_with(['/', '*']))
        .flat_map(|line| line.split(|char: char| !char.is_ascii_alphanumeric()))
}
