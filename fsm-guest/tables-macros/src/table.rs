//! `#[table]`.

use proc_macro2::{TokenStream, TokenTree};
use quote::{ToTokens, quote, quote_spanned};
use syn::ext::IdentExt;
use syn::meta::ParseNestedMeta;
use syn::parse::Parser;
use syn::spanned::Spanned;
use syn::{Attribute, Error, Ident, ItemStruct, LitInt, LitStr, Path, Result, Token, Type};

use crate::index::{Field, Index, optional, parts};
use crate::syntax::list;
use crate::{constant, data, misplaced, name_of};

/// The maximum number of fields in a key or an index. `rkv_tables::Prefix` is implemented for tuples up to this size.
const MAX_PARTS: usize = 5;

const MARKS: [&str; 4] = ["key", "index", "unique", "timer"];

#[derive(Default)]
struct Table {
    name: Option<Ident>,
    alias: Option<Ident>,
    version: Option<LitInt>,
    from: Option<Type>,
    emits_changes: bool,
    fields: Vec<Field>,
    key: Vec<Field>,
    indexes: Vec<Index>,
    /// The indexes that the option `nulls` names.
    with_nulls: Vec<Ident>,
}

pub(crate) fn expand(options: TokenStream, row: &mut ItemStruct) -> Result<TokenStream> {
    let is_mark = |it: &mut Attribute| MARKS.iter().any(|mark| it.path().is_ident(mark));
    let fields = row.fields.iter_mut();
    let marks = fields.map(|it| it.attrs.extract_if(.., is_mark).collect());
    let marks: Vec<Vec<Attribute>> = marks.collect();
    let own = row.attrs.iter().find(|attr| attr.path().is_ident("serde"));
    let own = own.cloned();
    data::derive(&mut row.attrs);
    if let Some(attribute) = own {
        return misplaced(attribute, "a table takes `#[serde(..)]` only on its fields");
    }
    if !row.generics.params.is_empty() {
        return misplaced(&row.generics, "a table cannot be generic; use owned types");
    }
    let mut table = Table::default();
    for (field, marks) in row.fields.iter().zip(marks) {
        table.add_field(field, &marks)?;
    }
    row.fields.iter_mut().for_each(crate::notes::add_map_keys);
    syn::meta::parser(|option| table.add_option(&option)).parse2(options)?;
    for name in &table.with_nulls {
        match table
            .indexes
            .iter_mut()
            .find(|index| index.ident == *name && index.timer.is_none())
        {
            Some(index) => index.nulls = true,
            None => return misplaced(name, "there is no such index"),
        }
    }
    table.check(&row.ident)?;
    table.implement(row)
}

impl Table {
    fn add_field(&mut self, declared: &syn::Field, marks: &[Attribute]) -> Result<()> {
        let Some(ident) = declared.ident.clone() else {
            return misplaced(declared, "the fields of a table need names");
        };
        let (name, alias) = serde_names(declared)?;
        let name = name.unwrap_or_else(|| ident.unraw().to_string());
        let field = Field {
            stored: alias.unwrap_or_else(|| name.clone()),
            name,
            ty: declared.ty.clone(),
            ident,
        };
        if let Some(float) = float_in(field.ty.to_token_stream()) {
            let message = match marks.is_empty() {
                true => format!("`{float}` cannot be stored, since JSON has no NaN; use `Finite`"),
                false => format!("`{float}` cannot be part of a key; use an integer or a string"),
            };
            return misplaced(float, message);
        }
        for mark in marks {
            let is_index = mark.path().is_ident("index") || mark.path().is_ident("unique");
            let nulls = is_index && mark.parse_args::<Ident>().is_ok_and(|it| it == "nulls");
            let timer = match mark.path().is_ident("timer") {
                true => Some(timer_of(mark, &field)?),
                false if nulls => None,
                false => mark.meta.require_path_only().map(|_| None).map_err(|_| {
                    let fix = "only an index takes an option, `nulls`; for several fields write `#[table(.., index(name(a, b)))]`";
                    Error::new_spanned(mark, fix)
                })?,
            };
            if mark.path().is_ident("key") {
                self.key.push(field.clone());
                continue;
            }
            self.indexes.push(Index {
                ident: field.ident.clone(),
                name: field.name.clone(),
                stored: field.stored.clone(),
                fields: vec![field.clone()],
                unique: mark.path().is_ident("unique"),
                nulls,
                timer,
            });
        }
        self.fields.push(field);
        Ok(())
    }

    fn add_option(&mut self, option: &ParseNestedMeta<'_>) -> Result<()> {
        let ident = option.path.require_ident()?;
        let is_word = option.input.is_empty() || option.input.peek(Token![,]);
        match ident.to_string().as_str() {
            _ if self.name.is_none() && is_word => self.name = Some(ident.clone()),
            "changes" if is_word => self.emits_changes = true,
            "version" => self.version = Some(option.value()?.parse()?),
            "alias" => self.alias = Some(option.value()?.parse()?),
            "nulls" => self.with_nulls.extend(list::<Ident>(option)?),
            "from" => self.from = Some(option.value()?.parse()?),
            kind @ ("index" | "unique") => {
                option.parse_nested_meta(|index| self.add_index(&index, kind == "unique"))?;
            }
            _ => return Err(option.error(
                "unknown option; there are `index(name(a, b))`, `unique(name(a, b))`, `nulls(name)`, `changes`, `alias = old`, `version = 2` and `from = Old`",
            )),
        }
        Ok(())
    }

    fn add_index(&mut self, index: &ParseNestedMeta<'_>, unique: bool) -> Result<()> {
        let (ident, mut fields) = (index.path.require_ident()?.clone(), Vec::new());
        if !index.input.peek(syn::token::Paren) {
            return misplaced(
                ident,
                "name the index and its fields, as in `index(name(a, b))`",
            );
        }
        index.parse_nested_meta(|part| {
            let Some(field) = self
                .fields
                .iter()
                .find(|field| part.path.is_ident(&field.ident))
            else {
                let names: Vec<String> = self
                    .fields
                    .iter()
                    .map(|field| field.ident.to_string())
                    .collect();
                return Err(part.error(format!("no such field; there are {}", names.join(", "))));
            };
            fields.push(field.clone());
            Ok(())
        })?;
        self.indexes.push(Index {
            name: name_of(&ident)?,
            stored: name_of(&ident)?,
            ident,
            fields,
            unique,
            nulls: false,
            timer: None,
        });
        Ok(())
    }

    fn check(&self, row: &Ident) -> Result<()> {
        if self.key.is_empty() {
            return misplaced(
                row,
                "a table needs a key; write `#[key]` before one or more fields",
            );
        }
        if let Some(field) = self.key.iter().find(|it| optional(&it.ty).is_some()) {
            return misplaced(
                &field.ty,
                "a key cannot be optional; use `#[unique]` for this field",
            );
        }
        let mut lists = self.indexes.iter().map(|it| &it.fields).chain([&self.key]);
        if let Some(field) = lists.find_map(|fields| fields.get(MAX_PARTS)) {
            let message = format!("a key or an index has at most {MAX_PARTS} fields");
            return misplaced(&field.ident, message);
        }
        for (at, index) in self.indexes.iter().enumerate() {
            index.check()?;
            let is_same = |it: &Index| it.ident == index.ident || it.stored == index.stored;
            if self.indexes[..at].iter().any(is_same) {
                let fix = "there is an index of this name already; `#[unique]` and `#[timer]` are indexes, too";
                return misplaced(&index.ident, fix);
            }
            if index.ident == "key" {
                let fix = "`BY_KEY` is the table's own key; write `#[table(.., index(name(key)))]`";
                return misplaced(&index.ident, fix);
            }
        }
        for (at, field) in self.fields.iter().enumerate() {
            let shares_name = |it: &Field| {
                [&it.name, &it.stored]
                    .iter()
                    .any(|name| [&field.name, &field.stored].contains(name))
            };
            if self.fields[..at].iter().any(shares_name) {
                return misplaced(
                    &field.ident,
                    "another field has this name or alias; a stored name cannot be used again",
                );
            }
        }
        match (&self.from, self.version()?) {
            (_, 0) => misplaced(&self.version, "versions begin at 1"),
            (Some(from), 1) => misplaced(
                from,
                "`from` converts the version before; add `version = 2`",
            ),
            _ => Ok(()),
        }
    }

    fn version(&self) -> Result<u32> {
        self.version.as_ref().map_or(Ok(1), LitInt::base10_parse)
    }

    fn implement(&self, row: &ItemStruct) -> Result<TokenStream> {
        let (ident, visibility) = (&row.ident, &row.vis);
        let Some(name) = &self.name else {
            return misplaced(ident, "the table needs a name, as in `#[table(bookings)]`");
        };
        let stored = name_of(self.alias.as_ref().unwrap_or(name))?;
        let fields = self.fields.iter().map(|Field { name, stored, ty, .. }| {
            let type_name = crate::syntax::type_name(ty);
            quote!(::rkv_tables::untyped::FieldInfo { name: #name, stored: #stored, type_name: #type_name })
        });
        let (name, version, emits_changes) = (name_of(name)?, self.version()?, self.emits_changes);
        let (key_names, key_types, pack_key) = parts(&self.key);
        let former = self.from.as_ref().map_or(quote!(None), |old| {
            quote_spanned!(old.span()=> Some(::rkv_tables::generated::Former {
                describe: ::rkv_tables::generated::referenced::<#old>,
                read: |row| ::rkv_tables::generated::parse::<#old>(row).map(<#ident as From<#old>>::from),
                check: {
                    #[allow(unused_imports, reason = "only a type without `Serialize` needs it")]
                    use ::rkv_tables::generated::WithoutSerialize as _;
                    ::rkv_tables::generated::Checker::<#old>::FUNCTION
                },
            }))
        });
        let [mut infos, mut constants, mut packs, mut timers] = [const { Vec::new() }; 4];
        for (at, index) in self.indexes.iter().enumerate() {
            let (names, types, pack) = index.parts();
            let (name, stored, unique, timer) = (
                &index.name,
                &index.stored,
                index.unique,
                index.timer.is_some(),
            );
            infos.push(quote!(::rkv_tables::untyped::IndexInfo {
                name: #name, stored: #stored, fields: #names, unique: #unique, timer: #timer,
            }));
            let (constant, doc) = (
                constant("BY_", &index.ident),
                format!("The index `{name}`."),
            );
            constants.push(quote! {
                #[doc = #doc]
                #visibility const #constant: ::rkv_tables::Index<Self, #types> = ::rkv_tables::Index::new(Some(#at));
            });
            packs.push(quote!(if index == #at { #pack }));
            if let Some(function) = &index.timer {
                let time = optional(&index.fields[0].ty);
                timers.push(quote!(if index == #at {
                    fn expect_time<T: ::rkv_tables::generated::Time>() {}
                    expect_time::<#time>();
                    let function: ::rkv_tables::generated::Timer<Self> = #function;
                    return Some(function);
                }));
            }
        }
        let (options, is_exact) = (self.indexes.iter().map(Index::options), is_exact(row));
        Ok(quote! {
            #[allow(dead_code, reason = "a timer or a unique index needs no query")]
            impl #ident {
                /// The rows by their own key.
                #visibility const BY_KEY: ::rkv_tables::Index<Self, #key_types> = ::rkv_tables::Index::new(None);
                #(#constants)*
            }

            #[automatically_derived]
            #[allow(unused_variables, reason = "a table may have no index")]
            impl ::rkv_tables::Table for #ident {
                type Key = #key_types;
                const LAYOUT: &'static ::rkv_tables::untyped::Layout = &::rkv_tables::untyped::Layout {
                    name: #name,
                    stored: #stored,
                    fields: &[#(#fields),*],
                    version: #version,
                    key: #key_names,
                    indexes: &[#(#infos),*],
                    emits_changes: #emits_changes,
                };
                const FORMER: Option<::rkv_tables::generated::Former<Self>> = #former;
                const INDEX_OPTIONS: &'static [::rkv_tables::untyped::IndexOptions] = &[#(#options),*];
                const IS_EXACT: bool = #is_exact;

                fn pack_key(&self, key: &mut Vec<u8>) {
                    #pack_key
                }

                fn pack_index(&self, index: usize, key: &mut Vec<u8>) -> Option<()> {
                    #(#packs)*
                    Some(())
                }

                fn timer(index: usize) -> Option<::rkv_tables::generated::Timer<Self>> {
                    #(#timers)*
                    None
                }
            }
        })
    }
}

/// An expression for whether every row is read back as it was written.
fn is_exact(row: &ItemStruct) -> TokenStream {
    // The options of `serde` were checked. Any other attribute may hide one, or be a macro that adds one.
    const HARMLESS: [&str; 6] = ["allow", "derive", "doc", "expect", "schemars", "serde"];
    let is_harmless = |it: &Attribute| HARMLESS.iter().any(|name| it.path().is_ident(name));
    let of_fields = row.fields.iter().flat_map(|field| &field.attrs);
    if !row.attrs.iter().chain(of_fields).all(is_harmless) {
        return quote!(false);
    }
    let types = row.fields.iter().map(|field| &field.ty);
    quote!({
        #[allow(unused_imports, reason = "only a type that is not exact needs it")]
        use ::rkv_tables::generated::Inexact as _;
        #(::rkv_tables::generated::FieldOf::<#types>::IS_EXACT)&&*
    })
}

fn float_in(tokens: TokenStream) -> Option<Ident> {
    tokens.into_iter().find_map(|token| match token {
        TokenTree::Ident(ident) if ident == "f32" || ident == "f64" => Some(ident),
        TokenTree::Group(group) => float_in(group.stream()),
        _ => None,
    })
}

fn timer_of(mark: &Attribute, field: &Field) -> Result<Path> {
    if optional(&field.ty).is_none() {
        return misplaced(
            &field.ty,
            "a timer is cleared when it is due; use `Option<Steady>` or `Option<Timestamp>`",
        );
    }
    let fix = "name the function that gets the row, as in `#[timer(Seats::expire)]`";
    mark.parse_args().map_err(|_| Error::new_spanned(mark, fix))
}

/// The values of a field's `#[serde(rename)]` and `#[serde(alias)]`. Rejects serde options that would omit the field, or
/// store another type than the schema says.
fn serde_names(field: &syn::Field) -> Result<(Option<String>, Option<String>)> {
    let (mut name, mut alias) = (None, None);
    for attribute in field.attrs.iter().filter(|it| it.path().is_ident("serde")) {
        attribute.parse_nested_meta(|option| {
            let has_value = option.input.peek(Token![=]);
            let value = has_value.then(|| option.value()?.parse::<LitStr>()).transpose()?;
            match value {
                _ if option.path.is_ident("default") => {}
                Some(value) if option.path.is_ident("rename") && value.value() != "$v" => {
                    name = Some(value.value());
                }
                Some(value) if option.path.is_ident("alias") && value.value() != "$v" && alias.is_none() => {
                    alias = Some(value.value());
                }
                _ => return Err(option.error(
                    "a field of a table takes only `default`, `rename = \"..\"` and one `alias = \"..\"`; give it a type with `#[data]` for more",
                )),
            }
            Ok(())
        })?;
    }
    Ok((name, alias))
}
