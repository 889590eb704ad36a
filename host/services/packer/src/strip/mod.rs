//! Turns a source file into the JavaScript that QuickJS runs. All code keeps its line and column, so errors need no source map.

mod blank;
#[cfg(test)]
mod tests;

use oxc_allocator::Allocator;
use oxc_ast::AstKind;
use oxc_diagnostics::Diagnostics;
use oxc_parser::Parser;
use oxc_semantic::{Scoping, Semantic, SemanticBuilder};
use oxc_span::{GetSpan, SourceType};
use rkv_script::{RUNTIME, SDK_PREFIX};

use crate::scan::place;
use crate::source::SELF;

/// A comment that exempts a file, such as a bundle with caches, from the rules against state at the top level.
const ALLOW_STATE: &str = "@rkv-allow-state";

/// A message with the offset in the source that it is about.
type Located = (u32, String);

pub(crate) fn to_javascript(name: &str, source: &str) -> Result<String, String> {
    convert(name, source)
        .map_err(|(offset, message)| format!("{}: {message}", place(name, source, offset)))
}

/// A module whose default export is the content of a JSON file.
pub(crate) fn json_module(json: &str) -> String {
    let literal: String = json
        .encode_utf16()
        .map(|unit| format!("\\u{unit:04x}"))
        .collect();
    format!("export default JSON.parse(\"{literal}\");{}", keeping([]))
}

fn convert(name: &str, source: &str) -> Result<String, Located> {
    let (allocator, is_typescript) = (Allocator::default(), name.ends_with("ts"));
    let parsed = Parser::new(
        &allocator,
        source,
        SourceType::mjs().with_typescript(is_typescript),
    )
    .parse();
    expect_none(&parsed.diagnostics)?;
    let analysed = SemanticBuilder::new()
        .with_check_syntax_error(true)
        .with_build_nodes(true)
        .build(&parsed.program);
    expect_none(&analysed.diagnostics)?;
    let (semantic, scoping) = (&analysed.semantic, analysed.semantic.scoping());
    let mut javascript = match is_typescript {
        true => blank::without_types(&parsed.program, scoping)?,
        false => source.to_owned(),
    };
    if name.starts_with(SDK_PREFIX) {
        return Ok(javascript);
    }
    let allows_state = parsed
        .program
        .comments
        .iter()
        .any(|comment| comment.span.source_text(source).contains(ALLOW_STATE));
    if allows_state {
        javascript += &format!("\n;import \"{SDK_PREFIX}bundle.ts\";");
    } else if !name.contains(".test.") {
        expect_no_state(semantic)?;
        javascript += &keeping(variables(scoping).map(|symbol| scoping.symbol_name(symbol)));
    }
    Ok(javascript)
}

fn expect_none(found: &Diagnostics) -> Result<(), Located> {
    let Some(error) = found.errors().next() else {
        return Ok(());
    };
    let offset = error
        .labels
        .iter()
        .map(|label| label.offset())
        .max()
        .unwrap_or_default();
    Err((offset, format!("SyntaxError: {}", error.message)))
}

/// The variables, functions and classes of the top level.
fn variables(scoping: &Scoping) -> impl Iterator<Item = oxc_semantic::SymbolId> {
    scoping.symbol_ids().filter(|&symbol| {
        let flags = scoping.symbol_flags(symbol);
        let is_value = flags.is_variable() || flags.is_function() || flags.is_class();
        is_value
            && !flags.is_ambient()
            && scoping.symbol_scope_id(symbol) == scoping.root_scope_id()
    })
}

/// Code that has the SDK freeze the values of these variables, and the default export.
fn keeping<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names = Vec::from_iter(names).join(", ");
    format!(
        "\n;import {{ keep as rkv$keep }} from \"{RUNTIME}\"; import * as rkv$own from \"{SELF}\"; rkv$keep([rkv$own.default, {names}]);"
    )
}

/// A variable cannot be frozen, so no function may assign to one of the top level.
fn expect_no_state(semantic: &Semantic<'_>) -> Result<(), Located> {
    let scoping = semantic.scoping();
    for symbol in variables(scoping) {
        let mut writes = scoping
            .get_resolved_references(symbol)
            .filter(|reference| reference.is_write());
        let runs_later = |kind: AstKind<'_>| {
            kind.is_function_like()
                || matches!(kind, AstKind::PropertyDefinition(field) if !field.r#static)
        };
        if let Some(write) = writes.find(|write| {
            semantic
                .nodes()
                .ancestor_kinds(write.node_id())
                .any(runs_later)
        }) {
            let message = format!(
                "a function changes `{}`, a variable of the top level, whose value can be lost after any call: keep state in a \
                 table. For a cache that changes no result, write `// {ALLOW_STATE}` in this file",
                scoping.symbol_name(symbol)
            );
            return Err((
                semantic.nodes().get_node(write.node_id()).span().start,
                message,
            ));
        }
    }
    Ok(())
}
