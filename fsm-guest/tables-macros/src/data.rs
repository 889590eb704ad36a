//! `#[data]`.

use proc_macro2::TokenStream;
use quote::{ToTokens, quote};
use syn::punctuated::Punctuated;
use syn::{Attribute, Expr, Fields, Item, Meta, Result, Token, Type, parse_quote};

use crate::misplaced;

/// Inserts the derives first, because the author's `#[serde(..)]` attributes must follow the derive that defines them.
pub(crate) fn derive(attributes: &mut Vec<Attribute>) {
    let derives: [Attribute; 3] = [
        parse_quote!(#[derive(
            ::rkv_tables::serde::Serialize,
            ::rkv_tables::serde::Deserialize,
            ::rkv_tables::schemars::JsonSchema,
        )]),
        parse_quote!(#[serde(crate = "::rkv_tables::serde")]),
        parse_quote!(#[schemars(crate = "::rkv_tables::schemars")]),
    ];
    attributes.splice(..0, derives);
}

fn serde_options(attributes: &[Attribute]) -> impl Iterator<Item = Meta> {
    let of_serde = attributes.iter().filter(|it| it.path().is_ident("serde"));
    let options = of_serde.filter_map(|it| {
        it.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated)
            .ok()
    });
    options.flatten()
}

/// Copies the `#[serde(alias)]` of a variant or field into its schema, where an activation looks for former names.
fn publish_aliases(attributes: &mut Vec<Attribute>) {
    let alias = |option| match option {
        Meta::NameValue(it) if it.path.is_ident("alias") => Some(it.value),
        _ => None,
    };
    let aliases: Vec<Expr> = serde_options(attributes).filter_map(alias).collect();
    if !aliases.is_empty() {
        attributes.push(parse_quote!(#[schemars(extend("x-aliases" = [#(#aliases),*]))]));
    }
}

/// Copies the types of fields into the schema, so that an activation notices another type that has the same schema.
/// `owners` are the struct, or the variants of the enum, each with its name.
fn publish_types<'a>(
    attributes: &mut Vec<Attribute>,
    owners: impl IntoIterator<Item = (String, &'a Fields)>,
) {
    let mut types = Vec::new();
    for (owner, fields) in owners {
        for (field, member) in fields.iter().zip(fields.members()) {
            let name = format!("{owner}.{}", member.to_token_stream());
            let type_name = type_name(&field.ty);
            types.push(quote!(#name: #type_name));
        }
    }
    // With a further keyword, schemars would no longer give a transparent struct the schema of its field.
    let is_transparent = serde_options(attributes).any(|it| it.path().is_ident("transparent"));
    if !types.is_empty() && !is_transparent {
        attributes.push(parse_quote!(#[schemars(extend("x-field-types" = { #(#types),* }))]));
    }
}

/// A type as the author wrote it, without spaces.
pub(crate) fn type_name(ty: &Type) -> String {
    ty.to_token_stream().to_string().replace(' ', "")
}

pub(crate) fn expand(options: TokenStream, item: &mut Item) -> Result<TokenStream> {
    let (name, generics, key) = match item {
        Item::Struct(it) => {
            derive(&mut it.attrs);
            it.fields
                .iter_mut()
                .for_each(|it| publish_aliases(&mut it.attrs));
            publish_types(&mut it.attrs, [(it.ident.to_string(), &it.fields)]);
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
            derive(&mut it.attrs);
            it.variants
                .iter_mut()
                .for_each(|it| publish_aliases(&mut it.attrs));
            let variants = it.variants.iter();
            let variants =
                variants.map(|own| (format!("{}::{}", it.ident, own.ident), &own.fields));
            publish_types(&mut it.attrs, variants);
            let is_plain = it.variants.iter().all(|it| it.fields.is_empty());
            let pack = quote!(::rkv_tables::generated::pack_variant(self, key));
            (&it.ident, &it.generics, is_plain.then(|| (quote!(), pack)))
        }
        other => return misplaced(other, "`#[data]` belongs above a struct or an enum"),
    };
    if !options.is_empty() {
        return misplaced(
            options,
            "`#[data]` has no options; write `#[serde(..)]` below it",
        );
    }
    let Some((bound, pack)) = key.filter(|_| generics.params.is_empty()) else {
        return Ok(quote!());
    };
    Ok(quote! {
        impl ::rkv_tables::KeyPart for #name #bound {
            fn pack(&self, key: &mut ::std::vec::Vec<u8>) {
                #pack;
            }
        }
    })
}
