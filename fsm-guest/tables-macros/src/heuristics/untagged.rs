//! Makes an untagged enum report its variant when it is serialized, because its JSON does not. `rkv-tables` can then refuse
//! a row that would be read back with another variant.

use proc_macro2::{Group, Ident, Literal, TokenStream, TokenTree};
use quote::{ToTokens, quote};
use syn::{Attribute, Fields, ItemEnum, Type, parse_quote};

use crate::syntax::{conditions_of, contains_word, has_option, serde_options};

fn is_untagged(item: &ItemEnum) -> bool {
    let of_variants = item.variants.iter().map(|it| &it.attrs);
    of_variants
        .chain([&item.attrs])
        .any(|it| !conditions_of(it, &["untagged"]).is_empty())
}

/// Gives the schema of each variant a function that tells whether a value is read as that variant. The schema of a generic enum
/// cannot call `Deserialize`, and a note on a variant without fields would change the schema.
pub(crate) fn add_readers(item: &mut ItemEnum) {
    let is_remote = !conditions_of(&item.attrs, &["remote"]).is_empty();
    if !is_untagged(item) || !item.generics.params.is_empty() || is_remote {
        return;
    }
    let name = &item.ident;
    for variant in item
        .variants
        .iter_mut()
        .filter(|it| !matches!(it.fields, Fields::Unit))
    {
        let (own, text) = (&variant.ident, variant.ident.to_string());
        let note = quote!(::rkv_tables::generated::variant_note::<#name>(#text, |value| {
            ::std::matches!(::rkv_tables::generated::read_variant::<#name>(value), ::std::option::Option::Some(#name::#own { .. }))
        }));
        variant
            .attrs
            .push(parse_quote!(#[schemars(extend("x-note variant" = (#note)))]));
    }
}

/// Whether the enum is untagged, and [`serialize`] can infer the same bounds and options for it as serde would.
pub(crate) fn can_report(item: &ItemEnum) -> bool {
    let has_word = |words: &[&str]| {
        contains_word(item.to_token_stream(), &|word| {
            words.iter().any(|it| word == it)
        })
    };
    let mut parameters = item.generics.type_params().peekable();
    let has_other_bounds = parameters.peek().is_some()
        && (item.generics.where_clause.is_some()
            || parameters.any(|it| !it.bounds.is_empty())
            || has_word(&[
                "bound",
                "skip",
                "skip_serializing",
                "with",
                "serialize_with",
                "PhantomData",
            ]));
    is_untagged(item)
        && !has_other_bounds
        && !has_word(&["cfg_attr"])
        && !has_option(&item.attrs, &["remote"])
}

/// An implementation of `Serialize` that reports the variant, and then calls the code that serde derives for a copy of the enum.
/// With `#[serde(into)]`, it serializes the converted value instead.
pub(crate) fn serialize(item: &ItemEnum) -> TokenStream {
    let (name, remote) = (&item.ident, item.ident.to_string());
    let mut generics = item.generics.clone();
    for parameter in generics.type_params_mut() {
        parameter
            .bounds
            .push(parse_quote!(::rkv_tables::serde::Serialize));
    }
    let (parameters, arguments, conditions) = generics.split_for_impl();
    let arms = item.variants.iter().map(|variant| {
        let conditions = variant.attrs.iter().filter(|it| it.path().is_ident("cfg"));
        let variant = &variant.ident;
        let description = format!("`{name}::{variant}`");
        quote!(#(#conditions)* Self::#variant { .. } => #description)
    });
    let into = serde_options(&item.attrs, "into").pop().flatten();
    let (copy, write) = match into.and_then(|it| it.parse::<Type>().ok()) {
        Some(into) => {
            let converted =
                quote!(::std::convert::Into::<#into>::into(::std::clone::Clone::clone(self)));
            (
                quote!(),
                quote!(::rkv_tables::serde::Serialize::serialize(&#converted, to)),
            )
        }
        None => {
            let copy = without_self(
                copy_of(item).to_token_stream(),
                name,
                &quote!(#name #arguments),
            );
            let derived = quote! {
                #[allow(dead_code, nonstandard_style, clippy::all, reason = "the author's own enum is checked")]
                #[derive(::rkv_tables::serde::Serialize)]
                #[serde(remote = #remote)]
                #copy
            };
            (derived, quote!(__Copy::serialize(self, to)))
        }
    };
    quote! {
        const _: () = {
            #copy

            #[automatically_derived]
            impl #parameters ::rkv_tables::serde::Serialize for #name #arguments #conditions {
                fn serialize<__S: ::rkv_tables::serde::Serializer>(&self, to: __S) -> ::std::result::Result<__S::Ok, __S::Error> {
                    ::rkv_tables::generated::mark(match *self { #(#arms,)* });
                    #write
                }
            }
        };
    }
}

/// The enum with only the attributes that concern serde.
fn copy_of(item: &ItemEnum) -> ItemEnum {
    let is_kept = |it: &Attribute| it.path().is_ident("serde") || it.path().is_ident("cfg");
    let mut copy = item.clone();
    (copy.vis, copy.ident) = (parse_quote!(), parse_quote!(__Copy));
    copy.attrs.retain(is_kept);
    for variant in &mut copy.variants {
        variant.discriminant = None;
        variant.attrs.retain(is_kept);
        for field in &mut variant.fields {
            // Only the functions of a flattened field are in a `cfg_attr`.
            field
                .attrs
                .retain(|it| is_kept(it) || it.path().is_ident("cfg_attr"));
        }
    }
    copy
}

/// Replaces `Self` by the type `own`, and by its `name` in options such as `skip_serializing_if = "Self::is_usual"`.
fn without_self(tokens: TokenStream, name: &Ident, own: &TokenStream) -> TokenStream {
    let replace = |token: TokenTree| match &token {
        TokenTree::Group(group) => {
            let inner = without_self(group.stream(), name, own);
            Group::new(group.delimiter(), inner).into_token_stream()
        }
        TokenTree::Ident(word) if word == "Self" => own.clone(),
        TokenTree::Literal(text) => match text.to_string().strip_prefix("\"Self::") {
            Some(rest) => Literal::string(&format!("{name}::{}", rest.trim_end_matches('"')))
                .into_token_stream(),
            None => token.into(),
        },
        _ => token.into(),
    };
    tokens.into_iter().map(replace).collect()
}
