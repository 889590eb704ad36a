//! Reads and edits the attributes and types that an author has written.

use proc_macro2::{TokenStream, TokenTree};
use quote::{ToTokens, quote};
use syn::meta::ParseNestedMeta;
use syn::parse::{Parse, Parser};
use syn::punctuated::Punctuated;
use syn::{
    Attribute, GenericArgument, Ident, LitStr, Meta, PathArguments, PathSegment, Token, Type,
    parse_quote,
};

/// The options of a `#[serde(..)]`. `None` for any other attribute.
fn options_of(attribute: &Attribute) -> Option<Punctuated<Meta, Token![,]>> {
    let attribute = Some(attribute).filter(|it| it.path().is_ident("serde"))?;
    attribute.parse_args_with(Punctuated::parse_terminated).ok()
}

/// The values of the `#[serde(..)]` options with this name. An option without a value gives `None`.
pub(crate) fn serde_options(attributes: &[Attribute], name: &str) -> Vec<Option<LitStr>> {
    let options = attributes.iter().filter_map(options_of);
    let value =
        |option: Meta| syn::parse2(option.require_name_value().ok()?.value.to_token_stream()).ok();
    options
        .flatten()
        .filter(|it| it.path().is_ident(name))
        .map(value)
        .collect()
}

pub(crate) fn has_option(attributes: &[Attribute], names: &[&str]) -> bool {
    names
        .iter()
        .any(|name| !serde_options(attributes, name).is_empty())
}

/// For each `#[serde(..)]` that has one of these options, the condition of the `cfg_attr`s around it.
pub(crate) fn conditions_of(attributes: &[Attribute], names: &[&str]) -> Vec<TokenStream> {
    let all = in_any_build(attributes).into_iter();
    let found = all.filter(|it| has_option(std::slice::from_ref(&it.1), names));
    found.map(|it| it.0).collect()
}

/// The attributes that have a list of options, each after the condition of the `cfg_attr`s around it.
fn in_any_build(attributes: &[Attribute]) -> Vec<(TokenStream, Attribute)> {
    let mut unread: Vec<_> = attributes
        .iter()
        .map(|attribute| (quote!(all()), attribute.meta.clone()))
        .collect();
    let mut found = Vec::new();
    while let Some((condition, meta)) = unread.pop() {
        let Meta::List(list) = &meta else { continue };
        if list.path.is_ident("cfg_attr") {
            let mut tokens = list.tokens.clone().into_iter();
            let is_comma =
                |it: &TokenTree| matches!(it, TokenTree::Punct(it) if it.as_char() == ',');
            let own: TokenStream = tokens.by_ref().take_while(|it| !is_comma(it)).collect();
            let inner = Punctuated::<Meta, Token![,]>::parse_terminated.parse2(tokens.collect());
            let inner = inner.into_iter().flatten();
            unread.extend(inner.map(|it| (quote!(all(#condition, #own)), it)));
        } else {
            found.push((condition, parse_quote!(#[#meta])));
        }
    }
    found
}

pub(crate) fn remove_option(attributes: &mut [Attribute], name: &str) {
    for attribute in attributes {
        if let Some(options) = options_of(attribute) {
            let others = options.iter().filter(|it| !it.path().is_ident(name));
            *attribute = parse_quote!(#[serde(#(#others),*)]);
        }
    }
}

/// Removes `skip_serializing_if = "Option::is_none"`, which loses no value.
pub(crate) fn remove_skipped_none(attribute: &mut Attribute) {
    let own = std::slice::from_mut(attribute);
    let condition = serde_options(own, "skip_serializing_if").pop().flatten();
    if condition.is_some_and(|condition| condition.value().ends_with("Option::is_none")) {
        remove_option(own, "skip_serializing_if");
    }
}

/// A type as the author wrote it, without spaces.
pub(crate) fn type_name(ty: &Type) -> String {
    ty.to_token_stream().to_string().replace(' ', "")
}

pub(crate) fn last_segment(ty: &Type) -> Option<&PathSegment> {
    match ty {
        Type::Path(path) => path.path.segments.last(),
        Type::Group(group) => last_segment(&group.elem),
        _ => None,
    }
}

pub(crate) fn type_arguments(arguments: &PathArguments) -> impl Iterator<Item = &Type> {
    let list = match arguments {
        PathArguments::AngleBracketed(list) => Some(&list.args),
        _ => None,
    };
    list.into_iter().flatten().filter_map(|it| match it {
        GenericArgument::Type(ty) => Some(ty),
        _ => None,
    })
}

pub(crate) fn contains_word(tokens: TokenStream, is_wanted: &dyn Fn(&Ident) -> bool) -> bool {
    tokens.into_iter().any(|token| match token {
        TokenTree::Group(group) => contains_word(group.stream(), is_wanted),
        TokenTree::Ident(word) => is_wanted(&word),
        TokenTree::Punct(_) | TokenTree::Literal(_) => false,
    })
}

/// The items of an option such as `tables(A, B)`.
pub(crate) fn list<T: Parse>(option: &ParseNestedMeta<'_>) -> syn::Result<Vec<T>> {
    let content;
    syn::parenthesized!(content in option.input);
    let items = content.parse_terminated(T::parse, Token![,])?;
    Ok(items.into_iter().collect())
}
