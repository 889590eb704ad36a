//! Replaces the types in TypeScript with spaces. Refuses the syntax that would need new code, as Node does.

use oxc_ast::ast::*;
use oxc_ast_visit::{Visit, walk};
use oxc_semantic::Scoping;
use oxc_span::{GetSpan, Span};

use super::Located;

const MODIFIERS: [&str; 6] = [
    "public",
    "private",
    "protected",
    "readonly",
    "override",
    "abstract",
];

struct Blanker<'s> {
    text: Vec<u8>,
    scoping: &'s Scoping,
    error: Option<Located>,
}

pub(super) fn without_types(program: &Program<'_>, scoping: &Scoping) -> Result<String, Located> {
    let mut blanker = Blanker {
        text: program.source_text.into(),
        scoping,
        error: None,
    };
    // First, so that a search for a token does not find it in a comment.
    program
        .comments
        .iter()
        .for_each(|comment| blanker.blank(comment.span));
    blanker.visit_program(program);
    let text = String::from_utf8(blanker.text).expect("only whole characters are replaced");
    blanker.error.map_or(Ok(text), Err)
}

impl Blanker<'_> {
    fn part(&mut self, span: Span) -> &mut [u8] {
        &mut self.text[span.start as usize..span.end as usize]
    }

    fn blank(&mut self, span: Span) {
        let kept = |byte: u8| {
            if matches!(byte, b'\n' | b'\r') {
                byte
            } else {
                b' '
            }
        };
        self.part(span)
            .iter_mut()
            .for_each(|byte| *byte = kept(*byte));
    }

    /// Leaves a semicolon, so that the code before does not continue with the code after.
    fn remove(&mut self, span: Span) {
        self.blank(span);
        self.part(span)[0] = b';';
    }

    /// Ends a statement whose last token was a type. `a as T` before a line that begins with `(` must not become a call.
    fn close(&mut self, span: Span) {
        if let Some(last @ b' ') = self.part(span).last_mut() {
            *last = b';';
        }
    }

    /// Removes `token` if it is the next one after `offset`, apart from the bracket of a computed key.
    fn blank_next(&mut self, offset: u32, token: u8) {
        let mut rest = self.text[offset as usize..].iter_mut();
        let is_between = |byte: u8| {
            byte.is_ascii_whitespace() || !byte.is_ascii() || (token != b',' && byte == b']')
        };
        if let Some(next) = rest
            .find(|byte| !is_between(**byte))
            .filter(|byte| **byte == token)
        {
            *next = b' ';
        }
    }

    fn blank_item(&mut self, span: Span) {
        self.blank(span);
        self.blank_next(span.end, b',');
    }

    /// Removes the modifiers before the name of a class or of its member.
    fn blank_modifiers(&mut self, start: u32, name: Span) {
        for word in self
            .part(Span::new(start, name.start))
            .split_mut(|byte| !byte.is_ascii_alphabetic())
        {
            if MODIFIERS.iter().any(|modifier| modifier.as_bytes() == word) {
                word.fill(b' ');
            }
        }
    }

    fn blank_member(&mut self, member: Span, key: &PropertyKey<'_>) {
        self.blank_modifiers(member.start, key.span());
        if let [first @ b' ', ..] = self.part(member) {
            *first = b';';
        }
        b"?!"
            .iter()
            .for_each(|mark| self.blank_next(key.span().end, *mark));
    }

    fn refuse(&mut self, span: Span, message: &str) {
        self.error.get_or_insert((span.start, message.to_owned()));
    }

    /// Whether a declaration has only types. Refuses one that would have to become code.
    fn is_type(&mut self, declaration: &Declaration<'_>) -> bool {
        let advice = match declaration {
            Declaration::TSEnumDeclaration(it) if !it.declare => {
                "`enum` is not supported: use `t.enum(\"a\", \"b\")`, or an object with `as const`"
            }
            Declaration::TSNamespaceDeclaration(it)
                if !it.declare && self.scoping.symbol_flags(it.id.symbol_id()).is_value() =>
            {
                "`namespace` is not supported: use a file of its own"
            }
            Declaration::TSImportEqualsDeclaration(_) => {
                "`import =` is not supported: use `import .. from`"
            }
            Declaration::ClassDeclaration(class) => return class.declare,
            other => return other.is_typescript_syntax(),
        };
        self.refuse(declaration.span(), advice);
        true
    }

    /// An import that is used only as a type may have no value.
    fn is_used_as_value(&self, import: &ImportDeclarationSpecifier<'_>) -> bool {
        let is_type = matches!(import, ImportDeclarationSpecifier::ImportSpecifier(it) if it.import_kind.is_type());
        !is_type
            && self
                .scoping
                .get_resolved_references(import.local().symbol_id())
                .any(|reference| reference.is_value())
    }

    /// Whether a name stands for a type only.
    fn names_type(&self, name: &IdentifierReference<'_>) -> bool {
        let symbol = name
            .reference_id
            .get()
            .and_then(|reference| self.scoping.get_reference(reference).symbol_id());
        symbol
            .map(|symbol| self.scoping.symbol_flags(symbol))
            .is_some_and(|flags| flags.is_type_import() || !flags.is_value() && !flags.is_import())
    }

    fn is_only_types(&mut self, statement: &Statement<'_>) -> bool {
        match statement {
            Statement::ImportDeclaration(it) => {
                it.import_kind.is_type()
                    || it.specifiers.as_ref().is_some_and(|all| {
                        !all.iter().any(|specifier| self.is_used_as_value(specifier))
                    })
            }
            Statement::ExportDeclaration(it) => self.is_type(&it.declaration),
            Statement::ExportNamedDeclaration(it) => it.export_kind.is_type(),
            Statement::ExportFromDeclaration(it) => it.export_kind.is_type(),
            Statement::ExportAllDeclaration(it) => it.export_kind.is_type(),
            Statement::ExportDefaultDeclaration(it) => match &it.declaration {
                ExportDefaultDeclarationKind::FunctionDeclaration(function) => {
                    function.body.is_none()
                }
                ExportDefaultDeclarationKind::Identifier(name) => self.names_type(name),
                other => matches!(
                    other,
                    ExportDefaultDeclarationKind::TSInterfaceDeclaration(_)
                ),
            },
            Statement::TSExportAssignment(it) => {
                self.refuse(it.span, "`export =` is not supported: use `export default`");
                true
            }
            other => other.as_declaration().is_some_and(|it| self.is_type(it)),
        }
    }
}

impl<'a> Visit<'a> for Blanker<'_> {
    fn visit_statement(&mut self, it: &Statement<'a>) {
        if self.is_only_types(it) {
            return self.remove(it.span());
        }
        walk::walk_statement(self, it);
        self.close(it.span());
    }

    fn visit_import_declaration_specifier(&mut self, it: &ImportDeclarationSpecifier<'a>) {
        if !self.is_used_as_value(it)
            && !matches!(it, ImportDeclarationSpecifier::ImportNamespaceSpecifier(_))
        {
            self.blank_item(it.span());
        }
    }

    fn visit_export_specifier(&mut self, it: &ExportSpecifier<'a>) {
        let is_type = matches!(&it.local, ModuleExportName::IdentifierReference(name) if self.names_type(name));
        if is_type || it.export_kind.is_type() {
            self.blank_item(it.span);
        }
    }

    fn visit_ts_type_annotation(&mut self, it: &TSTypeAnnotation<'a>) {
        self.blank(it.span);
    }

    fn visit_ts_type_parameter_declaration(&mut self, it: &TSTypeParameterDeclaration<'a>) {
        self.blank(it.span);
    }

    fn visit_ts_type_parameter_instantiation(&mut self, it: &TSTypeParameterInstantiation<'a>) {
        self.blank(it.span);
    }

    fn visit_ts_this_parameter(&mut self, it: &TSThisParameter<'a>) {
        self.blank_item(it.span);
    }

    fn visit_ts_as_expression(&mut self, it: &TSAsExpression<'a>) {
        self.visit_expression(&it.expression);
        self.blank(Span::new(it.expression.span().end, it.span.end));
    }

    fn visit_ts_satisfies_expression(&mut self, it: &TSSatisfiesExpression<'a>) {
        self.visit_expression(&it.expression);
        self.blank(Span::new(it.expression.span().end, it.span.end));
    }

    fn visit_ts_non_null_expression(&mut self, it: &TSNonNullExpression<'a>) {
        self.visit_expression(&it.expression);
        self.blank(Span::new(it.span.end - 1, it.span.end));
    }

    fn visit_ts_type_assertion(&mut self, it: &TSTypeAssertion<'a>) {
        self.refuse(
            it.span,
            "`<Type>value` is not supported: write `value as Type`",
        );
    }

    fn visit_variable_declarator(&mut self, it: &VariableDeclarator<'a>) {
        if it.definite {
            self.blank_next(it.id.span().end, b'!');
        }
        walk::walk_variable_declarator(self, it);
    }

    fn visit_formal_parameter(&mut self, it: &FormalParameter<'a>) {
        if it.accessibility.is_some() || it.readonly || it.r#override {
            self.refuse(it.span, "a parameter cannot declare a field: declare the field, and assign it in the constructor");
        }
        if it.optional {
            self.blank_next(it.pattern.span().end, b'?');
        }
        walk::walk_formal_parameter(self, it);
    }

    /// Moves the parentheses over the types, because no line may end after `async` or `return`, or before `=>`.
    fn visit_arrow_function_expression(&mut self, it: &ArrowFunctionExpression<'a>) {
        walk::walk_arrow_function_expression(self, it);
        if let Some(types) = &it.type_parameters {
            self.text
                .swap(types.span.start as usize, it.params.span.start as usize);
        }
        if let Some(result) = &it.return_type {
            self.text.swap(
                it.params.span.end as usize - 1,
                result.span.end as usize - 1,
            );
        }
    }

    fn visit_class(&mut self, it: &Class<'a>) {
        if it.r#abstract {
            self.blank_modifiers(
                it.span.start,
                it.id.as_ref().map_or(it.body.span, |it| it.span),
            );
        }
        if let Some(first) = it.implements.first() {
            let before = self
                .part(Span::new(0, first.span.start))
                .trim_ascii_end()
                .len();
            self.blank(Span::new(
                before.saturating_sub("implements".len()) as u32,
                it.body.span.start,
            ));
        }
        walk::walk_class(self, it);
    }

    fn visit_class_element(&mut self, it: &ClassElement<'a>) {
        if it.is_typescript_syntax()
            || matches!(it, ClassElement::PropertyDefinition(field) if field.declare)
        {
            return self.remove(it.span());
        }
        if let Some(key) = it.property_key() {
            self.blank_member(it.span(), key);
        }
        walk::walk_class_element(self, it);
        self.close(it.span());
    }

    fn visit_decorator(&mut self, it: &Decorator<'a>) {
        self.refuse(
            it.span,
            "decorators are not supported: call the function instead",
        );
    }
}
