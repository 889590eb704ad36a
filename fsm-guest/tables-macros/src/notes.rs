//! Adds facts to the schema of a `#[data]` type that an activation needs, and that schemars leaves out.

use std::collections::BTreeMap;

use proc_macro2::TokenStream;
use quote::{ToTokens, quote};
use syn::punctuated::Punctuated;
use syn::{Attribute, ExprPath, Field, Fields, LitStr, Member, Meta, Token, Type, parse_quote};

/// The values of the `#[serde(..)]` options with this name. An option without a value gives `None`.
fn serde_options(attributes: &[Attribute], name: &str) -> Vec<Option<LitStr>> {
    let of_serde = attributes.iter().filter(|it| it.path().is_ident("serde"));
    let options = of_serde.filter_map(|it| {
        it.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated)
            .ok()
    });
    let value =
        |option: Meta| syn::parse2(option.require_name_value().ok()?.value.to_token_stream()).ok();
    options
        .flatten()
        .filter(|it| it.path().is_ident(name))
        .map(value)
        .collect()
}

fn has_option(attributes: &[Attribute], names: &[&str]) -> bool {
    names
        .iter()
        .any(|name| !serde_options(attributes, name).is_empty())
}

/// Adds the `#[serde(alias)]` of a variant or field, which may be its former name. Returns whether there is any.
pub(crate) fn add_aliases(attributes: &mut Vec<Attribute>) -> bool {
    let aliases = serde_options(attributes, "alias");
    if !aliases.is_empty() {
        attributes.push(parse_quote!(#[schemars(extend("x-aliases" = [#(#aliases),*]))]));
    }
    !aliases.is_empty()
}

/// A type as the author wrote it, without spaces.
pub(crate) fn type_name(ty: &Type) -> String {
    ty.to_token_stream().to_string().replace(' ', "")
}

/// Adds the type of each field, because another type can have the same schema, and each default that is not stored.
/// `owners` are the struct, or the variants of the enum, each with its name.
pub(crate) fn add_fields<'a>(
    attributes: &mut Vec<Attribute>,
    owners: impl IntoIterator<Item = (String, &'a mut Fields)>,
    is_generic: bool,
) {
    // With a further keyword, schemars would no longer give a transparent struct the schema of its field.
    if has_option(attributes, &["transparent"]) {
        return;
    }
    let is_converted = has_option(attributes, &["from", "try_from"]);
    let mut notes = BTreeMap::new();
    for (owner, fields) in owners {
        let members: Vec<Member> = fields.members().collect();
        for (field, member) in fields.iter_mut().zip(members) {
            let name = format!("{owner}.{}", member.to_token_stream());
            let type_name = match is_converted {
                true => format!("TryFrom<{}>", type_name(&field.ty)),
                false => type_name(&field.ty),
            };
            notes.insert(format!("x-note type {name}"), quote!(#type_name));
            // A type parameter need not have the bounds that the expression needs.
            if let Some(default) =
                skipped_default(attributes, field, &member).filter(|_| !is_generic && !is_converted)
            {
                let value = quote!(::rkv_tables::generated::noted(&#default));
                field
                    .attrs
                    .push(parse_quote!(#[schemars(extend("x-note default" = #value))]));
            }
        }
    }
    for (keyword, value) in notes {
        attributes.push(parse_quote!(#[schemars(extend(#keyword = #value))]));
    }
}

/// The expression for the default of a field with `skip_serializing_if`. `outer` are the attributes of its struct.
fn skipped_default(outer: &[Attribute], field: &Field, member: &Member) -> Option<TokenStream> {
    let is_special = has_option(
        &field.attrs,
        &[
            "with",
            "serialize_with",
            "skip",
            "skip_serializing",
            "flatten",
        ],
    ) || field.attrs.iter().any(|it| it.path().is_ident("cfg"));
    if is_special || !has_option(&field.attrs, &["skip_serializing_if"]) {
        return None;
    }
    let default =
        |attributes: &[Attribute], ty: &dyn ToTokens| match serde_options(attributes, "default")
            .pop()?
        {
            Some(path) => path.parse::<ExprPath>().ok().map(|path| quote!(#path())),
            None => Some(quote!(<#ty as ::std::default::Default>::default())),
        };
    default(&field.attrs, &field.ty)
        .or_else(|| default(outer, &quote!(Self)).map(|it| quote!(#it.#member)))
}
