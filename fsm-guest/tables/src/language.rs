//! The code that messages about a schema suggest, in the language of the service's author.

/// The language in which a service is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Language {
    /// Rust, with the macros of this crate.
    Rust,
    /// TypeScript or JavaScript.
    TypeScript,
}

impl Language {
    fn choose<T>(self, rust: T, typescript: T) -> T {
        match self {
            Self::Rust => rust,
            Self::TypeScript => typescript,
        }
    }

    pub(crate) fn service(self) -> &'static str {
        self.choose("`#[service]`", "`service(..)`")
    }

    pub(crate) fn index(self) -> &'static str {
        self.choose("`#[index]`", "`index`")
    }

    pub(crate) fn nulls(self, index: &str) -> String {
        self.choose(
            format!("`#[index(nulls)]`, or `nulls({index})` in `#[table]`"),
            format!("`{{ {index}: {{ fields: [..], nulls: true }} }}`"),
        )
    }

    pub(crate) fn optional(self) -> &'static str {
        self.choose(
            "an `Option` or `#[serde(default)]`",
            "`t.optional(..)` or `.default(..)`",
        )
    }

    pub(crate) fn former(self) -> &'static str {
        self.choose("`from = Old`", "`from: { row, convert }`")
    }

    pub(crate) fn conversion(self, table: &str, version: u32) -> String {
        self.choose(
            format!("`#[table({table}, version = {version}, from = Old)]`"),
            format!("`version: {version}, from: {{ row, convert }}` in the table {table}"),
        )
    }

    pub(crate) fn dropping(self, table: &str) -> String {
        self.choose(
            format!("`#[service(drop({table}))]`"),
            format!("`drop: [{table:?}]` in the service"),
        )
    }

    pub(crate) fn table_alias(self, new: &str, old: &str) -> String {
        self.choose(
            format!("`#[table({new}, alias = {old})]`"),
            format!("`alias: {old:?}` in the table {new}"),
        )
    }

    pub(crate) fn field_alias(self, old: &str) -> String {
        self.choose(
            format!("`#[serde(alias = {old:?})]`"),
            format!("`.alias({old:?})`"),
        )
    }

    pub(crate) fn variant_alias(self, old: &str) -> String {
        self.choose(
            self.field_alias(old),
            format!("`.renamed({{ {old:?}: NEW }})`"),
        )
    }
}
