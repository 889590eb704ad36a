//! Generates the code with which `rkv-tables` finds the fields that a flattened `Option` drops.

use proc_macro2::{Ident, TokenStream};
use quote::{ToTokens, quote};
use syn::{Attribute, Fields, Generics, PatType, parse_quote};

use crate::syntax::{conditions_of, contains_word, serde_options};

/// The attribute for a field or parameter that is flattened, and has no deserializer of its own. Its type does not matter, because
/// an `Option` can be behind a type alias or a type parameter.
pub(crate) fn reader(attributes: &[Attribute]) -> Option<Attribute> {
    let reader = quote!(deserialize_with = "::rkv_tables::generated::read_flattened");
    needs_reader(attributes).map(|it| parse_quote!(#[cfg_attr(#it, serde(#reader))]))
}

/// The condition of a `cfg_attr` for the builds in which a field needs the [`reader`].
fn needs_reader(attributes: &[Attribute]) -> Option<TokenStream> {
    let own = ["with", "deserialize_with", "skip", "skip_deserializing"];
    let flattened = conditions_of(attributes, &["flatten"]);
    let own = conditions_of(attributes, &own);
    (!flattened.is_empty()).then(|| quote!(all(any(#(#flattened),*), not(any(#(#own),*)))))
}

/// The expression for the function that decodes and encodes a value of the type `ty`. Its value is `None` without `Serialize`.
pub(crate) fn rewrite(ty: &impl ToTokens) -> TokenStream {
    quote!({
        #[allow(unused_imports, reason = "only a type without `Serialize` needs it")]
        use ::rkv_tables::generated::WithoutSerialize as _;
        ::rkv_tables::generated::Rewriter::<#ty>::FUNCTION
    })
}

/// The attributes that give the struct of these parameters a `Serialize` if all their types have one.
pub(crate) fn derive_serialize(parameters: &[&PatType]) -> TokenStream {
    // The module of a `with` need not have a function that writes.
    let with = parameters
        .iter()
        .flat_map(|it| conditions_of(&it.attrs, &["with"]));
    // `for<'a>` defers the check of a bound until the implementation is used.
    let types = parameters.iter().map(|it| &it.ty);
    let bounds = quote!(#(for<'a> #types: ::rkv_tables::serde::Serialize),*).to_string();
    quote! {
        #[cfg_attr(not(any(#(#with),*)), derive(::rkv_tables::serde::Serialize), serde(bound(serialize = #bounds)))]
    }
}

/// Adds [`reader`] to the fields of the type `owner`. `outer` are the attributes of that type, and those of the variant.
pub(crate) fn add_readers(
    fields: &mut Fields,
    owner: &Ident,
    generics: &Generics,
    outer: &[&[Attribute]],
) {
    for field in fields {
        let Some(condition) = needs_reader(&field.attrs) else {
            continue;
        };
        field.attrs.extend(reader(&field.attrs));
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
            .push(parse_quote!(#[cfg_attr(#condition, serde(bound(deserialize = #bounds)))]));
    }
}

/// Whether these attributes have `bound = ".."` or `bound(deserialize = "..")`.
fn has_bounds(attributes: &[Attribute]) -> bool {
    let is_for_reading = || contains_word(quote!(#(#attributes)*), &|word| word == "deserialize");
    serde_options(attributes, "bound")
        .iter()
        .any(|it| it.is_some() || is_for_reading())
}
