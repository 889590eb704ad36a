//! Adds facts to the schema of a `#[data]` type that an activation needs, and that schemars leaves out.

use std::collections::BTreeMap;

use proc_macro2::{TokenStream, TokenTree};
use quote::{ToTokens, quote};
use syn::punctuated::Punctuated;
use syn::{
    Attribute, ExprPath, Field, Fields, Generics, LitStr, Member, Meta, Token, Type, parse_quote,
};

/// The options of a `#[serde(..)]`. `None` for any other attribute.
fn options_of(attribute: &Attribute) -> Option<Punctuated<Meta, Token![,]>> {
    let attribute = Some(attribute).filter(|it| it.path().is_ident("serde"))?;
    attribute.parse_args_with(Punctuated::parse_terminated).ok()
}

/// The values of the `#[serde(..)]` options with this name. An option without a value gives `None`.
fn serde_options(attributes: &[Attribute], name: &str) -> Vec<Option<LitStr>> {
    let options = attributes.iter().filter_map(options_of);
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

fn remove_option(attributes: &mut [Attribute], name: &str) {
    for attribute in attributes {
        if let Some(options) = options_of(attribute) {
            let others = options.iter().filter(|it| !it.path().is_ident(name));
            *attribute = parse_quote!(#[serde(#(#others),*)]);
        }
    }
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
    generics: &Generics,
) {
    // With a further keyword, schemars would no longer give a transparent struct the schema of its field.
    if has_option(attributes, &["transparent"]) {
        return;
    }
    let is_converted = has_option(attributes, &["from", "try_from"]);
    let mut notes = BTreeMap::new();
    for (owner, fields) in owners {
        let members: Vec<Member> = fields.members().collect();
        let last = members.last().cloned();
        let is_tuple = matches!(fields, Fields::Unnamed(_)) && members.len() > 1;
        for (field, member) in fields.iter_mut().zip(members) {
            let name = format!("{owner}.{}", member.to_token_stream());
            let type_name = match is_converted {
                true => format!("TryFrom<{}>", type_name(&field.ty)),
                false => type_name(&field.ty),
            };
            notes.insert(format!("x-note type {name}"), quote!(#type_name));
            // A skipped value would move the later values of a tuple into its place.
            if is_tuple && Some(&member) != last.as_ref() {
                remove_option(&mut field.attrs, "skip_serializing_if");
            }
            // schemars gives no defaults for tuples, whose last fields an earlier version may have skipped.
            // A field's own serializer would write the same default differently from an earlier version's note.
            let options = ["skip_serializing_if", "with", "serialize_with"];
            let is_needed = is_tuple || has_option(&field.attrs, &options);
            if let Some(value) = noted_default(attributes, field, &member)
                && is_needed
                && !is_converted
                && !depends_on(generics, value.clone())
            {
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

/// The expression for the default of a field as a note. `outer` are the attributes of its struct.
fn noted_default(outer: &[Attribute], field: &Field, member: &Member) -> Option<TokenStream> {
    if has_option(&field.attrs, &["skip", "skip_serializing", "flatten"]) {
        return None;
    }
    let default =
        |attributes: &[Attribute], ty: &dyn ToTokens| match serde_options(attributes, "default")
            .pop()?
        {
            Some(path) => path.parse::<ExprPath>().ok().map(|path| quote!(#path())),
            None => Some(quote!(<#ty as ::std::default::Default>::default())),
        };
    let ty = &field.ty;
    let value = default(&field.attrs, ty).or_else(|| {
        default(outer, &quote!(Self))
            .map(|it| quote!(::std::convert::identity::<Self>(#it).#member))
    })?;
    // In parentheses, because schemars ends the value at a comma in the type.
    Some(quote!((::rkv_tables::generated::Noted::<#ty>(#value).text())))
}

/// Whether an expression uses a type parameter, which need not have the bounds that the expression needs.
fn depends_on(generics: &Generics, expression: TokenStream) -> bool {
    expression.into_iter().any(|token| match token {
        TokenTree::Group(group) => depends_on(generics, group.stream()),
        TokenTree::Ident(name) => generics
            .type_params()
            .any(|it| it.ident == name || name == "Self"),
        TokenTree::Punct(_) | TokenTree::Literal(_) => false,
    })
}
