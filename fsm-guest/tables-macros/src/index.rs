//! The code that packs the key and the index values of a row.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Ident, Path, Result, Type};

use crate::misplaced;
use crate::syntax::{last_segment, type_arguments, type_name};

#[derive(Clone)]
pub(crate) struct Field {
    pub(crate) ident: Ident,
    /// The name in JSON, and the name in stored rows. They differ after a rename.
    pub(crate) name: String,
    pub(crate) stored: String,
    pub(crate) ty: Type,
}

impl Field {
    /// The type without `Option`.
    fn required(&self) -> &Type {
        optional(&self.ty).unwrap_or(&self.ty)
    }

    /// The type of the items, if the field is a list. The author of a `Vec<u8>` means `Bytes`, which the compiler then suggests.
    fn item(&self) -> Option<&Type> {
        let list = last_segment(self.required())
            .filter(|it| it.ident == "Vec" || it.ident == "BTreeSet")?;
        type_arguments(&list.arguments)
            .next()
            .filter(|_| type_name(self.required()) != "Vec<u8>")
    }
}

pub(crate) struct Index {
    pub(crate) ident: Ident,
    pub(crate) name: String,
    pub(crate) stored: String,
    pub(crate) fields: Vec<Field>,
    pub(crate) unique: bool,
    pub(crate) nulls: bool,
    pub(crate) timer: Option<Path>,
}

impl Index {
    fn lists(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().filter(|field| field.item().is_some())
    }

    pub(crate) fn check(&self) -> Result<()> {
        match self.lists().nth(1) {
            Some(second) => misplaced(&second.ident, "an index has at most one list"),
            None => Ok(()),
        }
    }

    pub(crate) fn options(&self) -> TokenStream {
        let (nulls, has_list) = (self.nulls, self.lists().next().is_some());
        quote!(::rkv_tables::untyped::IndexOptions { nulls: #nulls, has_list: #has_list })
    }

    /// Like [`parts`], also for nulls and lists.
    pub(crate) fn parts(&self) -> (TokenStream, TokenStream, TokenStream) {
        let plain = parts(&self.fields);
        if !self.nulls && self.lists().next().is_none() {
            return plain;
        }
        let types = self
            .fields
            .iter()
            .map(|field| field.item().unwrap_or(field.required()));
        let packs = self.fields.iter().zip(types.clone()).map(|(field, ty)| {
            let ident = &field.ident;
            let values = match (optional(&field.ty), field.item()) {
                (None, None) => quote!([&self.#ident]),
                (Some(_), Some(_)) => quote!(self.#ident.iter().flatten()),
                _ => quote!(&self.#ident),
            };
            quote!(::rkv_tables::generated::pack_each::<#ty>(#values))
        });
        let options = self.options();
        let pack = quote!(key.extend((#options).values(&[#(#packs),*])?););
        (plain.0, quote!((#(#types,)*)), pack)
    }
}

/// Returns the names of `fields`, the tuple of their types, and the statements that append their values to `key`. The
/// statements return `None` if the first field is `None`.
pub(crate) fn parts(fields: &[Field]) -> (TokenStream, TokenStream, TokenStream) {
    let names = fields.iter().map(|field| &field.name);
    let types = fields.iter().map(Field::required);
    let packs = fields
        .iter()
        .enumerate()
        .map(|(at, Field { ident, ty, .. })| match optional(ty) {
            None => quote!(<#ty as ::rkv_tables::KeyPart>::pack(&self.#ident, key);),
            Some(ty) if at == 0 => {
                quote!(<#ty as ::rkv_tables::KeyPart>::pack(self.#ident.as_ref()?, key);)
            }
            Some(ty) => quote!(match &self.#ident {
                Some(value) => <#ty as ::rkv_tables::KeyPart>::pack(value, key),
                None => ::rkv_tables::untyped::tuple::pack_null(key),
            }),
        });
    (
        quote!(&[#(#names),*]),
        quote!((#(#types,)*)),
        quote!(#(#packs)*),
    )
}

/// The `T` of an `Option<T>`.
pub(crate) fn optional(ty: &Type) -> Option<&Type> {
    let option = last_segment(ty).filter(|it| it.ident == "Option")?;
    type_arguments(&option.arguments).next()
}
