//! Keeps serde from hiding the errors in a flattened `Option`.

use proc_macro2::Ident;
use quote::{ToTokens, quote};
use syn::{Attribute, Fields, Generics, parse_quote};

use crate::syntax::{contains_word, has_option, serde_options};

/// The attribute for a field or parameter that is flattened, and has no deserializer of its own. Its type does not matter, because
/// an `Option` can be behind a type alias or a type parameter.
pub(crate) fn reader(attributes: &[Attribute]) -> Option<Attribute> {
    let own = ["with", "deserialize_with", "skip", "skip_deserializing"];
    (has_option(attributes, &["flatten"]) && !has_option(attributes, &own)).then(
        || parse_quote!(#[serde(deserialize_with = "::rkv_tables::generated::read_flattened")]),
    )
}

/// Adds [`reader`] to the fields of the type `owner`. `outer` are the attributes of that type, and those of the variant.
pub(crate) fn add_readers(
    fields: &mut Fields,
    owner: &Ident,
    generics: &Generics,
    outer: &[&[Attribute]],
) {
    for field in fields {
        let Some(reader) = reader(&field.attrs) else {
            continue;
        };
        field.attrs.push(reader);
        // serde infers no bounds from a field with `deserialize_with`.
        let ty = field.ty.to_token_stream();
        let has = |name: &Ident| contains_word(ty.clone(), &|word| word == name);
        let parameters: Vec<_> = generics
            .type_params()
            .map(|it| &it.ident)
            .filter(|it| has(it))
            .collect();
        if parameters.is_empty()
            || has_bounds(&field.attrs)
            || outer.iter().any(|it| has_bounds(it))
        {
            continue;
        }
        // A bound on a type that contains `owner` would depend on itself.
        let bounds = match contains_word(ty.clone(), &|word| word == owner || word == "Self") {
            true => quote!(#(#parameters: ::rkv_tables::serde::Deserialize<'de>),*),
            false => quote!(#ty: ::rkv_tables::serde::Deserialize<'de>),
        };
        let bounds = bounds.to_string();
        field
            .attrs
            .push(parse_quote!(#[serde(bound(deserialize = #bounds))]));
    }
}

/// Whether these attributes have `bound = ".."` or `bound(deserialize = "..")`.
fn has_bounds(attributes: &[Attribute]) -> bool {
    let is_for_reading = || contains_word(quote!(#(#attributes)*), &|word| word == "deserialize");
    serde_options(attributes, "bound")
        .iter()
        .any(|it| it.is_some() || is_for_reading())
}
