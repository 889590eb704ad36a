//! `#[data]`.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Attribute, Error, Fields, Item, Result, parse_quote};

use crate::heuristics::flattened::{Owner, borrows_static};
use crate::heuristics::{notes, untagged};
use crate::misplaced;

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
}

pub(crate) fn expand(options: TokenStream, item: &mut Item) -> Result<TokenStream> {
    let mut implementations = quote!();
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
            let owner = Owner {
                generics: &it.generics,
                attributes: &[&it.attrs],
                borrows_static: borrows_static(it.fields.iter()),
            };
            owner.watch(&mut it.fields);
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
            let is_reporting = untagged::can_report(it);
            match is_reporting {
                true => derive_with(&mut it.attrs, quote!()),
                false => derive(&mut it.attrs),
            }
            it.attrs.extend(is_reporting.then(
                || parse_quote!(#[schemars(transform = ::rkv_tables::generated::note_checked)]),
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
            let borrows_static = borrows_static(it.variants.iter().flat_map(|it| &it.fields));
            for variant in &mut it.variants {
                let owner = Owner {
                    borrows_static,
                    generics: &it.generics,
                    attributes: &[&it.attrs, &variant.attrs],
                };
                owner.watch(&mut variant.fields);
            }
            implementations.extend(is_reporting.then(|| untagged::serialize(it)));
            untagged::add_readers(it);
            let is_plain = it.variants.iter().all(|it| it.fields.is_empty());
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
