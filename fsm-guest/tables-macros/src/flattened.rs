//! Gives each flattened field the functions with which `rkv-tables` notices that serde loses or moves its members.

use proc_macro2::{Ident, TokenStream};
use quote::{ToTokens, quote};
use syn::{Attribute, Field, Fields, Generics, parse_quote};

use crate::syntax::{conditions_of, contains_word, remove_option, serde_options};

/// The options with which a field is not read, or not written, by the code of its type.
const OWN_READING: [&str; 4] = ["with", "deserialize_with", "skip", "skip_deserializing"];
const OWN_WRITING: [&str; 4] = ["with", "serialize_with", "skip", "skip_serializing"];

/// The condition of a `cfg_attr` for the builds in which a field exists, is flattened, and has none of the options `own`. Its type does
/// not matter, because an `Option` can be behind a type alias or a type parameter.
pub(crate) fn condition(attributes: &[Attribute], own: &[&str]) -> Option<TokenStream> {
    let (flattened, own) = (
        conditions_of(attributes, &["flatten"]),
        conditions_of(attributes, own),
    );
    let exists = attributes.iter().filter(|it| it.path().is_ident("cfg"));
    let exists = exists.filter_map(|it| Some(&it.meta.require_list().ok()?.tokens));
    (!flattened.is_empty())
        .then(|| quote!(all(#(all(#exists),)* any(#(#flattened),*), not(any(#(#own),*)))))
}

/// For each field or parameter, the attributes that give it a reader if it is flattened.
pub(crate) fn readers<'a>(fields: impl Iterator<Item = &'a [Attribute]>) -> Vec<Vec<Attribute>> {
    let conditions: Vec<_> = fields.map(|it| condition(it, &OWN_READING)).collect();
    let none_of = |others: &[Option<TokenStream>]| {
        let others = others.iter().flatten();
        let any = quote!(any(#(#others),*));
        [(true, quote!(not(#any))), (false, any)]
    };
    let of_field = |(at, own): (usize, &Option<TokenStream>)| {
        let mut attributes = Vec::new();
        for (is_first, if_first) in none_of(&conditions[..at]).iter().filter(|_| own.is_some()) {
            for (is_last, if_last) in none_of(&conditions[at + 1..]) {
                let reader = format!(
                    "::rkv_tables::generated::read_flattened::<{is_first}, {is_last}, _, _>"
                );
                attributes.push(parse_quote!(#[cfg_attr(all(#own, #if_first, #if_last), serde(deserialize_with = #reader))]));
            }
        }
        attributes
    };
    conditions.iter().enumerate().map(of_field).collect()
}

/// The type that has the fields.
pub(crate) struct Owner<'a> {
    pub(crate) name: &'a Ident,
    pub(crate) generics: &'a Generics,
    /// The attributes of the type, and those of the variant.
    pub(crate) attributes: &'a [&'a [Attribute]],
}

impl Owner<'_> {
    /// Gives each flattened field a reader and a writer.
    pub(crate) fn watch(&self, fields: &mut Fields) {
        let readers = readers(fields.iter().map(|it| &it.attrs[..]));
        for (position, (field, reader)) in fields.iter_mut().zip(readers).enumerate() {
            let conditions = [OWN_READING, OWN_WRITING].map(|own| condition(&field.attrs, &own));
            let [Some(if_read), Some(if_written)] = conditions else {
                continue;
            };
            // A flattened `None` writes nothing anyway, and the writer must see it.
            let skips = serde_options(&field.attrs, "skip_serializing_if");
            if skips
                .iter()
                .flatten()
                .any(|it| it.value().ends_with("Option::is_none"))
            {
                remove_option(&mut field.attrs, "skip_serializing_if");
            }
            let writer = format!("::rkv_tables::generated::write_flattened::<{position}, _, _>");
            let bounds = [
                self.bound(field, "deserialize", &quote!(Deserialize<'de>), &if_read),
                self.bound(field, "serialize", &quote!(Serialize), &if_written),
            ];
            field.attrs.extend(reader);
            field
                .attrs
                .push(parse_quote!(#[cfg_attr(#if_written, serde(serialize_with = #writer))]));
            field.attrs.extend(bounds.into_iter().flatten());
        }
    }

    /// serde infers no bounds from a field with its own function. `direction` is "serialize" or "deserialize".
    fn bound(
        &self,
        field: &Field,
        direction: &str,
        of: &TokenStream,
        condition: &TokenStream,
    ) -> Option<Attribute> {
        let ty = field.ty.to_token_stream();
        let has = |name: &&Ident| contains_word(ty.clone(), &|word| word == *name);
        let parameters = self.generics.type_params().map(|it| &it.ident);
        let parameters: Vec<_> = parameters.filter(has).collect();
        let mut attributes = self.attributes.iter().copied().chain([&field.attrs[..]]);
        if parameters.is_empty() || attributes.any(|it| has_bounds(it, direction)) {
            return None;
        }
        // A bound on a type that contains its owner would depend on itself. serde takes bounds as text, which cannot hold `$crate`.
        let is_unusable = |word: &Ident| word == self.name || word == "Self" || word == "$crate";
        let bounds = match contains_word(ty.clone(), &is_unusable) {
            true => quote!(#(#parameters: ::rkv_tables::serde::#of),*),
            false => quote!(#ty: ::rkv_tables::serde::#of),
        };
        let (bounds, direction) = (bounds.to_string(), Ident::new(direction, self.name.span()));
        Some(parse_quote!(#[cfg_attr(#condition, serde(bound(#direction = #bounds)))]))
    }
}

/// Whether these attributes have `bound = ".."`, or a `bound(..)` for this direction.
fn has_bounds(attributes: &[Attribute], direction: &str) -> bool {
    let has_direction = || contains_word(quote!(#(#attributes)*), &|word| word == direction);
    serde_options(attributes, "bound")
        .iter()
        .any(|it| it.is_some() || has_direction())
}
