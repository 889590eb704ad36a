//! `#[data]`.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Attribute, Error, Fields, Item, Result, parse_quote};

use crate::syntax::{conditions_of, has_option, remove_skipped_none};
use crate::{marks, misplaced, notes};

/// The options of serde whose effect a schema does not show.
const CUSTOM: [&str; 13] = [
    "flatten",
    "untagged",
    "try_from",
    "from",
    "into",
    "with",
    "serialize_with",
    "deserialize_with",
    "skip",
    "skip_serializing",
    "skip_deserializing",
    "skip_serializing_if",
    "other",
];

/// Inserts the derives first, because the author's `#[serde(..)]` attributes must follow the derive that defines them.
pub(crate) fn derive(attributes: &mut Vec<Attribute>) {
    derive_with(attributes, quote!(::rkv_tables::serde::Serialize,));
}

fn derive_with(attributes: &mut Vec<Attribute>, serialize: TokenStream) {
    let derives: [Attribute; 3] = [
        parse_quote!(#[derive(
            #serialize
            ::rkv_tables::serde::Deserialize,
            ::rkv_tables::schemars::JsonSchema,
        )]),
        parse_quote!(#[serde(crate = "::rkv_tables::serde")]),
        parse_quote!(#[schemars(crate = "::rkv_tables::schemars")]),
    ];
    attributes.splice(..0, derives);
    // With a further keyword, schemars would no longer give a transparent struct the schema of its field.
    if !has_option(attributes, &["transparent"]) {
        attributes.push(parse_quote!(#[schemars(extend("x-note data" = true))]));
    }
}

/// Notes in the schema that a type has options of serde whose effect the schema does not show. Returns a warning for the first one.
fn note_custom(item: &mut Item) -> TokenStream {
    let (own, inner): (_, Vec<&Attribute>) = match item {
        Item::Struct(item) => (
            &mut item.attrs,
            item.fields.iter().flat_map(|field| &field.attrs).collect(),
        ),
        Item::Enum(item) => {
            let fields = item.variants.iter().flat_map(|variant| &variant.fields);
            let of_variants = item.variants.iter().flat_map(|variant| &variant.attrs);
            (
                &mut item.attrs,
                of_variants
                    .chain(fields.flat_map(|field| &field.attrs))
                    .collect(),
            )
        }
        _ => return quote!(),
    };
    let mut all = Vec::from_iter(own.iter().chain(inner).cloned());
    all.iter_mut().for_each(remove_skipped_none);
    let find = |option: &str| {
        let mut attributes = all.iter();
        attributes
            .find(|attribute| !conditions_of(std::slice::from_ref(attribute), &[option]).is_empty())
    };
    let Some((option, attribute)) = CUSTOM
        .iter()
        .find_map(|option| Some((option, find(option)?)))
    else {
        return quote!();
    };
    let allowed = Vec::from_iter(
        own.iter()
            .filter(|attribute| attribute.path().is_ident("allow"))
            .cloned(),
    );
    let flattens = find("flatten").is_some();
    if !has_option(own, &["transparent"]) {
        own.push(parse_quote!(#[schemars(extend("x-note custom" = true))]));
        own.extend(flattens.then(|| parse_quote!(#[schemars(extend("x-note flattens" = true))])));
    }
    let warning = format!(
        "serde's `{option}` can change or drop stored values, so each switch reads all rows that have this type. To accept that, write \
         `#[allow(deprecated)]` below `#[data]`"
    );
    // A macro can warn only by using a deprecated item.
    let usage = quote_spanned!(attribute.path().span()=> CustomType);
    quote! {
        #(#allowed)*
        const _: () = {
            #[deprecated = #warning]
            struct CustomType;
            let _ = #usage;
        };
    }
}

pub(crate) fn expand(options: TokenStream, item: &mut Item) -> Result<TokenStream> {
    let mut implementations = note_custom(item);
    let (name, generics, key) = match item {
        Item::Struct(it) => {
            derive(&mut it.attrs);
            for field in &mut it.fields {
                notes::add_aliases(&mut field.attrs);
            }
            notes::add_fields(
                &mut it.attrs,
                [(it.ident.to_string(), &[][..], &mut it.fields)],
                &it.generics,
            );
            marks::add_to_flattened(&mut it.fields);
            let inner = match &it.fields {
                Fields::Unnamed(fields) if fields.unnamed.len() == 1 => Some(&fields.unnamed[0].ty),
                _ => None,
            };
            // `for<'a>` defers the check of the bound, so a newtype that cannot be a key is an error only when it is
            // used as one.
            let bound = quote!(where for<'a> #inner: ::rkv_tables::KeyPart);
            let pack = quote!(::rkv_tables::KeyPart::pack(&self.0, key));
            (&it.ident, &it.generics, inner.map(|_| (bound, pack)))
        }
        Item::Enum(it) => {
            let is_reporting = marks::can_report(it);
            match is_reporting {
                true => derive_with(&mut it.attrs, quote!()),
                false => derive(&mut it.attrs),
            }
            it.attrs.extend(is_reporting.then(
                || parse_quote!(#[schemars(transform = ::rkv_tables::generated::note_marked)]),
            ));
            let mut has_aliases = false;
            for variant in &mut it.variants {
                has_aliases |= notes::add_aliases(&mut variant.attrs);
                for field in &mut variant.fields {
                    notes::add_aliases(&mut field.attrs);
                }
            }
            if has_aliases {
                it.attrs.push(
                    parse_quote!(#[schemars(transform = ::rkv_tables::generated::list_variants)]),
                );
            }
            let variants = it.variants.iter_mut();
            let variants = variants.map(|own| {
                (
                    format!("{}::{}", it.ident, own.ident),
                    &own.attrs[..],
                    &mut own.fields,
                )
            });
            notes::add_fields(&mut it.attrs, variants, &it.generics);
            for variant in &mut it.variants {
                marks::add_to_flattened(&mut variant.fields);
            }
            implementations.extend(is_reporting.then(|| marks::serialize(it)));
            let is_plain = it.variants.iter().all(|variant| variant.fields.is_empty());
            let pack = quote!(::rkv_tables::generated::pack_variant(self, key));
            (&it.ident, &it.generics, is_plain.then(|| (quote!(), pack)))
        }
        other => return misplaced(other, "`#[data]` belongs above a struct or an enum"),
    };
    if !options.is_empty() {
        let message = "`#[data]` has no options; write `#[serde(..)]` below it";
        implementations.extend(Error::new_spanned(options, message).into_compile_error());
        return Ok(implementations);
    }
    let Some((bound, pack)) = key.filter(|_| generics.params.is_empty()) else {
        return Ok(implementations);
    };
    Ok(quote! {
        #implementations

        impl ::rkv_tables::KeyPart for #name #bound {
            fn pack(&self, key: &mut ::std::vec::Vec<u8>) {
                #pack;
            }
        }
    })
}
