//! Makes an untagged enum and a flattened field record what their JSON does not show, when they are serialized. `rkv-tables` can then
//! refuse a row that would be read back as another value.

use proc_macro2::{Group, Ident, Literal, TokenStream, TokenTree};
use quote::{ToTokens, quote};
use syn::{Attribute, Fields, ItemEnum, Type, parse_quote};

use crate::syntax::{conditions_of, contains_word, has_option, remove_skipped_none, serde_options};

fn is_untagged(item: &ItemEnum) -> bool {
    let of_variants = item.variants.iter().map(|variant| &variant.attrs);
    of_variants
        .chain([&item.attrs])
        .any(|variant| !conditions_of(variant, &["untagged"]).is_empty())
}

/// Makes each flattened field record its members, unless a function of the author writes or skips it.
pub(crate) fn add_to_flattened(fields: &mut Fields) {
    const OWN_WRITING: [&str; 5] = [
        "with",
        "serialize_with",
        "skip",
        "skip_serializing",
        "skip_serializing_if",
    ];
    for (position, field) in fields.iter_mut().enumerate() {
        let mut attributes = field.attrs.clone();
        // A flattened `None` writes nothing anyway.
        attributes.iter_mut().for_each(remove_skipped_none);
        if has_option(&attributes, &["flatten"])
            && conditions_of(&attributes, &OWN_WRITING).is_empty()
        {
            let mark = format!("::rkv_tables::generated::mark_flattened::<{position}, _>");
            attributes.push(parse_quote!(#[serde(skip_serializing_if = #mark)]));
            field.attrs = attributes;
        }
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
            || parameters.any(|parameter| !parameter.bounds.is_empty())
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
    let (copy, write) = match into.and_then(|into| into.parse::<Type>().ok()) {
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
            field.attrs.retain(is_kept);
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
