//! Finds what a JavaScript module needs from outside: packages and globals.

use std::collections::BTreeSet;

use oxc_allocator::Allocator;
use oxc_ast::AstKind;
use oxc_ast::ast::{
    Argument, ImportDeclaration, ImportDeclarationSpecifier, StringLiteral, UnaryOperator,
};
use oxc_parser::Parser;
use oxc_semantic::{NodeId, Semantic, SemanticBuilder};
use oxc_span::{GetSpan, SourceType};

/// Counts as a global, because the engine has `Function` but no compiler.
pub(crate) const NEW_FUNCTION: &str = "new Function";

/// The exports of another module that a module uses.
#[derive(Debug, Clone, Default)]
pub(crate) struct Wanted {
    pub(crate) names: BTreeSet<String>,
    /// Whether any other export may be used too.
    pub(crate) all: bool,
}

#[derive(Debug)]
pub(crate) struct Import {
    pub(crate) offset: u32,
    pub(crate) specifier: String,
    pub(crate) wanted: Wanted,
}

/// How a global is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Use {
    /// It throws if the global is missing.
    Plain,
    /// As in `typeof name`.
    Test,
    /// As in `globalThis.name`.
    Member,
}

#[derive(Debug)]
pub(crate) struct Global {
    pub(crate) offset: u32,
    pub(crate) name: String,
    pub(crate) usage: Use,
}

#[derive(Debug, Default)]
pub(crate) struct Scan {
    pub(crate) imports: Vec<Import>,
    pub(crate) globals: Vec<Global>,
    /// The names that the module exports with `export { .. }`.
    pub(crate) exports: Vec<String>,
}

impl Scan {
    /// Ignores syntax errors, which the compiler reports.
    pub(crate) fn of(javascript: &str) -> Self {
        let allocator = Allocator::default();
        let parsed = Parser::new(&allocator, javascript, SourceType::mjs()).parse();
        let analysed = SemanticBuilder::new()
            .with_build_nodes(true)
            .build(&parsed.program);
        let mut scan = Self::default();
        for node in analysed.semantic.nodes().iter() {
            scan.add(&analysed.semantic, node.id(), node.kind());
        }
        scan
    }

    fn add(&mut self, semantic: &Semantic<'_>, node: NodeId, kind: AstKind<'_>) {
        match kind {
            AstKind::ImportDeclaration(it) => self.import(&it.source, wanted_by(semantic, it)),
            AstKind::ExportFromDeclaration(it) => {
                let names = it
                    .specifiers
                    .iter()
                    .map(|specifier| specifier.local.name().to_string())
                    .collect();
                self.import(&it.source, Wanted { names, all: false });
            }
            AstKind::ExportAllDeclaration(it) => self.import(
                &it.source,
                Wanted {
                    all: true,
                    ..Wanted::default()
                },
            ),
            AstKind::ExportNamedDeclaration(it) => {
                self.exports.extend(
                    it.specifiers
                        .iter()
                        .map(|specifier| specifier.exported.name().to_string()),
                );
            }
            AstKind::IdentifierReference(it) if it.name != "arguments" => {
                if semantic
                    .scoping()
                    .get_reference(it.reference_id())
                    .symbol_id()
                    .is_some()
                {
                    return;
                }
                // `Function("return this")` is only the last of the ways in which packages look for `globalThis`.
                let makes_code = |arguments: &[Argument<'_>]| {
                    it.name == "Function" && !matches!(arguments, [] | [Argument::StringLiteral(_)])
                };
                let (name, usage) = match semantic.nodes().parent_kind(node) {
                    AstKind::NewExpression(outer)
                        if outer.callee.span() == it.span && makes_code(&outer.arguments) =>
                    {
                        (NEW_FUNCTION.to_owned(), Use::Plain)
                    }
                    AstKind::CallExpression(outer)
                        if outer.callee.span() == it.span && makes_code(&outer.arguments) =>
                    {
                        (NEW_FUNCTION.to_owned(), Use::Plain)
                    }
                    AstKind::UnaryExpression(outer) if outer.operator == UnaryOperator::Typeof => {
                        (it.name.to_string(), Use::Test)
                    }
                    AstKind::StaticMemberExpression(outer) if it.name == "globalThis" => {
                        (outer.property.name.to_string(), Use::Member)
                    }
                    _ => (it.name.to_string(), Use::Plain),
                };
                let offset = it.span.start;
                self.globals.push(Global {
                    offset,
                    name,
                    usage,
                });
            }
            _ => {}
        }
    }

    fn import(&mut self, source: &StringLiteral<'_>, wanted: Wanted) {
        self.imports.push(Import {
            offset: source.span.start,
            specifier: source.value.to_string(),
            wanted,
        });
    }
}

fn wanted_by(semantic: &Semantic<'_>, import: &ImportDeclaration<'_>) -> Wanted {
    let mut wanted = Wanted::default();
    for specifier in import.specifiers.iter().flatten() {
        match specifier {
            ImportDeclarationSpecifier::ImportSpecifier(it) => {
                _ = wanted.names.insert(it.imported.name().to_string())
            }
            ImportDeclarationSpecifier::ImportDefaultSpecifier(_) => {
                _ = wanted.names.insert("default".to_owned())
            }
            ImportDeclarationSpecifier::ImportNamespaceSpecifier(it) => {
                for reference in semantic
                    .scoping()
                    .get_resolved_references(it.local.symbol_id())
                {
                    match semantic.nodes().parent_kind(reference.node_id()) {
                        AstKind::StaticMemberExpression(member) => {
                            _ = wanted.names.insert(member.property.name.to_string())
                        }
                        _ => wanted.all = true,
                    }
                }
            }
        }
    }
    wanted
}

/// An offset as `name:line:column`.
pub(crate) fn place(name: &str, source: &str, offset: u32) -> String {
    let before = &source[..source.floor_char_boundary(offset as usize)];
    let line = before.rsplit('\n').next().unwrap_or_default();
    format!(
        "{name}:{}:{}",
        before.split('\n').count(),
        line.chars().count() + 1
    )
}
