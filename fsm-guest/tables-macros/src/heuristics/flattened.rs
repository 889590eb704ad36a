//! Gives each flattened field the functions with which `rkv-tables` notices that serde loses or moves its members.

use proc_macro2::{Ident, TokenStream, TokenTree};
use quote::{format_ident, quote};
use syn::{Attribute, Field, Fields, Generics, Type, parse_quote};

use crate::syntax::{
    conditions_of, contains_word, has_option, last_segment, remove_option, serde_options,
    type_arguments, type_name,
};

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
    pub(crate) generics: &'a Generics,
    /// The attributes of the type, and those of the variant.
    pub(crate) attributes: &'a [&'a [Attribute]],
    /// The result of [`borrows_static`].
    pub(crate) borrows_static: bool,
}

/// Whether serde implements `Deserialize<'static>` for a type with these fields, instead of `Deserialize<'de>`.
pub(crate) fn borrows_static<'a>(mut fields: impl Iterator<Item = &'a Field>) -> bool {
    fields.any(|field| {
        let name = type_name(&field.ty);
        let content = name
            .split_once("Option<")
            .and_then(|it| it.1.strip_suffix('>'));
        let is_implied = ["&'staticstr", "&'static[u8]"].contains(
            &content
                .filter(|_| is_named(&field.ty, "Option"))
                .unwrap_or(&name),
        );
        let is_borrowed =
            is_implied || (has_option(&field.attrs, &["borrow"]) && name.contains("'static"));
        is_borrowed && !has_option(&field.attrs, &["skip", "skip_deserializing"])
    })
}

impl Owner<'_> {
    /// Gives each flattened field a reader and a writer.
    pub(crate) fn watch(&self, fields: &mut Fields) {
        let readers = readers(fields.iter().map(|it| &it.attrs[..]));
        for (position, (field, reader)) in fields.iter_mut().zip(readers).enumerate() {
            // A variant can be skipped, or have its own functions, too.
            let of_variant = self.attributes.iter().skip(1).copied().flatten();
            let all: Vec<_> = of_variant.chain(&field.attrs).cloned().collect();
            let [Some(if_read), Some(if_written)] =
                [OWN_READING, OWN_WRITING].map(|own| condition(&all, &own))
            else {
                continue;
            };
            let lifetime = if self.borrows_static {
                quote!('static)
            } else {
                quote!('de)
            };
            let bounds = [
                self.bound(
                    field,
                    "deserialize",
                    &quote!(Deserialize<#lifetime>),
                    &if_read,
                ),
                self.bound(field, "serialize", &quote!(Serialize), &if_written),
            ];
            // A flattened `None` writes nothing anyway, and the writer must see it.
            let skip = serde_options(&field.attrs, "skip_serializing_if")
                .pop()
                .flatten();
            if let Some(skip) = skip.filter(|it| it.value().ends_with("Option::is_none")) {
                remove_option(&mut field.attrs, "skip_serializing_if");
                field.attrs.push(
                    parse_quote!(#[cfg_attr(not(#if_written), serde(skip_serializing_if = #skip))]),
                );
            }
            let writer = format!("::rkv_tables::generated::write_flattened::<{position}, _, _>");
            field.attrs.extend(reader);
            field
                .attrs
                .push(parse_quote!(#[cfg_attr(#if_written, serde(serialize_with = #writer))]));
            field.attrs.extend(bounds.into_iter().flatten());
        }
    }

    /// The bounds that serde infers from a field only if that field has no function of its own. None if the author gives bounds for this
    /// `direction`, or for both.
    fn bound(
        &self,
        field: &Field,
        direction: &str,
        of: &TokenStream,
        condition: &TokenStream,
    ) -> Option<Attribute> {
        let has_bounds = |attributes: &[Attribute]| has_bound(quote!(#(#attributes)*), direction);
        let parameters = self.parameters_in(&field.ty);
        if parameters.is_empty()
            || has_bounds(&field.attrs)
            || self.attributes.iter().any(|it| has_bounds(it))
        {
            return None;
        }
        let bounds = quote!(#(#parameters: ::rkv_tables::serde::#of),*).to_string();
        let direction = format_ident!("{direction}");
        Some(parse_quote!(#[cfg_attr(#condition, serde(bound(#direction = #bounds)))]))
    }

    /// The type parameters, and their associated types, that occur in `ty` outside of a `PhantomData`.
    fn parameters_in<'a>(&self, ty: &'a Type) -> Vec<&'a Type> {
        let is_parameter = |name: &Ident| self.generics.type_params().any(|it| it.ident == *name);
        let (mut unread, mut found) = (vec![ty], Vec::new());
        while let Some(ty) = unread.pop() {
            match ty {
                Type::Path(_) if is_named(ty, "PhantomData") => {}
                Type::Path(path)
                    if path.qself.is_none() && is_parameter(&path.path.segments[0].ident) =>
                {
                    found.push(ty)
                }
                Type::Path(path) => {
                    unread.extend(path.qself.iter().map(|it| &*it.ty));
                    unread.extend(
                        path.path
                            .segments
                            .iter()
                            .flat_map(|it| type_arguments(&it.arguments)),
                    );
                }
                Type::Tuple(it) => unread.extend(&it.elems),
                Type::Array(it) => unread.push(&it.elem),
                Type::Group(it) => unread.push(&it.elem),
                Type::Paren(it) => unread.push(&it.elem),
                Type::Reference(it) => unread.push(&it.elem),
                Type::Slice(it) => unread.push(&it.elem),
                _ => {}
            }
        }
        found
    }
}

/// Whether a `serde(..)` in these tokens has `bound = ".."`, or a `bound(..)` for this direction.
fn has_bound(tokens: TokenStream, direction: &str) -> bool {
    let tokens = Vec::from_iter(tokens);
    tokens.iter().enumerate().any(|(at, token)| {
        let before = at.checked_sub(1).map(|it| tokens[it].to_string());
        match (before.as_deref(), token) {
            (Some("bound"), TokenTree::Group(list)) => {
                contains_word(list.stream(), &|word| word == direction)
            }
            (Some("bound"), TokenTree::Punct(it)) => it.as_char() == '=',
            // `#` stands before an attribute.
            (Some("#" | "cfg_attr" | "serde"), TokenTree::Group(group)) => {
                has_bound(group.stream(), direction)
            }
            _ => false,
        }
    })
}

fn is_named(ty: &Type, name: &str) -> bool {
    last_segment(ty).is_some_and(|it| it.ident == name)
}
