//! Adds facts to the schema of a `#[data]` type that an activation needs, and that schemars leaves out.

use std::collections::BTreeMap;

use proc_macro2::TokenStream;
use quote::{ToTokens, quote};
use syn::{Attribute, ExprPath, Field, Fields, Generics, Ident, Member, Type, parse_quote};

use crate::syntax::{
    contains_word, has_option, last_segment, remove_option, serde_options, type_arguments,
    type_name,
};

/// Adds the `#[serde(alias)]` of a variant or field, which may be its former name. Returns whether there is any.
pub(crate) fn add_aliases(attributes: &mut Vec<Attribute>) -> bool {
    let aliases = serde_options(attributes, "alias");
    if !aliases.is_empty() {
        attributes.push(parse_quote!(#[schemars(extend("x-aliases" = [#(#aliases),*]))]));
    }
    !aliases.is_empty()
}

/// Adds the type of each field, because another type can have the same schema, and each default that is not stored.
/// `owners` are the struct, or the variants of the enum, each with its name and the attributes of a variant.
pub(crate) fn add_fields<'a>(
    attributes: &mut Vec<Attribute>,
    owners: impl IntoIterator<Item = (String, &'a [Attribute], &'a mut Fields)>,
    generics: &Generics,
) {
    // With a further keyword, schemars would no longer give a transparent struct the schema of its field.
    if has_option(attributes, &["transparent"]) {
        return;
    }
    let is_converted = has_option(attributes, &["from", "try_from"]);
    let mut notes = BTreeMap::new();
    for (owner, of_variant, fields) in owners {
        let has_schemas = !replaces_schema(attributes) && !replaces_schema(of_variant);
        let members: Vec<Member> = fields.members().collect();
        let last = members.last().cloned();
        let is_tuple = matches!(fields, Fields::Unnamed(_)) && members.len() > 1;
        for (field, member) in fields.iter_mut().zip(members) {
            let name = format!("{owner}.{}", member.to_token_stream());
            let type_name = match is_converted {
                true => format!("TryFrom<{}>", type_name(&field.ty)),
                false => type_name(&field.ty),
            };
            notes.insert(format!("x-note type {name}"), quote!(#type_name));

            // A skipped value would move the later values of a tuple into its place.
            if is_tuple && Some(&member) != last.as_ref() {
                remove_option(&mut field.attrs, "skip_serializing_if");
            }
            if is_converted {
                continue;
            }
            // Not on the field, because schemars ignores the keywords of a flattened field.
            notes.extend(
                map_keys(field)
                    .filter(|_| has_schemas)
                    .map(|it| (format!("x-note keys {name}"), it)),
            );
            // schemars gives no defaults for tuples, whose last fields an earlier version may have skipped.
            // A field's own serializer would write the same default differently from an earlier version's note.
            let options = ["skip_serializing_if", "with", "serialize_with"];
            let is_needed = is_tuple || has_option(&field.attrs, &options);

            let note = default_of(attributes, field, &member)
                .and_then(|value| default_note(field, &value, generics, is_needed));
            if let Some(note) = note {
                // In parentheses, because schemars ends the value at a comma in a type.
                field
                    .attrs
                    .push(parse_quote!(#[schemars(extend("x-note default" = (#note)))]));
            }
        }
    }
    for (keyword, value) in notes {
        attributes.push(parse_quote!(#[schemars(extend(#keyword = #value))]));
    }
}

/// The expression for the default of a field. `outer` are the attributes of its struct.
fn default_of(outer: &[Attribute], field: &Field, member: &Member) -> Option<TokenStream> {
    if has_option(&field.attrs, &["skip", "skip_serializing", "flatten"]) {
        return None;
    }
    let default =
        |attributes: &[Attribute], ty: &dyn ToTokens| match serde_options(attributes, "default")
            .pop()?
        {
            Some(path) => path.parse::<ExprPath>().ok().map(|path| quote!(#path())),
            None => Some(quote!(<#ty as ::std::default::Default>::default())),
        };
    let ty = &field.ty;
    default(&field.attrs, ty).or_else(|| {
        default(outer, &quote!(Self))
            .map(|it| quote!(::std::convert::identity::<Self>(#it).#member))
    })
}

/// The expression for the note of a field whose default is `value`.
///
/// A default that uses a type parameter cannot be computed, because the parameter need not have the necessary bounds. Unless
/// it is an empty collection, the field is then never skipped, and the note only names the default.
fn default_note(
    field: &mut Field,
    value: &TokenStream,
    generics: &Generics,
    is_needed: bool,
) -> Option<TokenStream> {
    let ty = &field.ty;
    let function = serde_options(&field.attrs, "default").pop();
    let source = match &function {
        Some(Some(function)) => format!("\"{}()\"", function.value().escape_default()),
        _ => "\"Default::default()\"".to_owned(),
    };
    let noted = quote!(::rkv_tables::generated::Noted::<#ty>::new(#value, #source).text());
    let is_parameter = |word: &Ident| {
        generics
            .type_params()
            .any(|param| param.ident == *word || word == "Self")
    };
    if !contains_word(noted.clone(), &is_parameter) {
        return is_needed.then_some(noted);
    }
    let outermost = last_segment(ty).filter(|_| matches!(function, Some(None)));
    let empty = outermost.and_then(|outermost| match outermost.ident.to_string().as_str() {
        "Option" => Some("null"),
        "Vec" | "VecDeque" | "BTreeSet" | "HashSet" => Some("[]"),
        "BTreeMap" | "HashMap" => Some("{}"),
        _ => None,
    });
    if empty.is_none()
        && let Some(Some(condition)) = serde_options(&field.attrs, "skip_serializing_if").pop()
    {
        remove_option(&mut field.attrs, "skip_serializing_if");
        // The schema stays as it is in the modules of earlier releases.
        field
            .attrs
            .push(parse_quote!(#[schemars(skip_serializing_if = #condition)]));
    }
    Some(empty.unwrap_or(&source).to_token_stream())
}

/// Adds the note with the keys of the maps in a field of a table.
pub(crate) fn add_map_keys(field: &mut Field) {
    let note = map_keys(field).map(|it| parse_quote!(#[schemars(extend("x-note keys" = #it))]));
    field.attrs.extend(note);
}

/// An expression that lists the enums which are keys of the maps in a field. The schema of a map lacks its keys if their enum has doc
/// comments.
fn map_keys(field: &Field) -> Option<TokenStream> {
    if replaces_schema(&field.attrs) {
        return None;
    }
    let (mut unread, mut keys) = (vec![&field.ty], Vec::new());
    while let Some(ty) = unread.pop() {
        match (ty, last_segment(ty)) {
            (Type::Tuple(tuple), _) => unread.extend(&tuple.elems),
            (Type::Array(array), _) => unread.push(&array.elem),
            (Type::Group(group), _) => unread.push(&group.elem),
            (_, Some(segment)) => {
                let mut arguments = type_arguments(&segment.arguments).peekable();
                if segment.ident == "BTreeMap" || segment.ident == "HashMap" {
                    keys.extend(
                        arguments
                            .peek()
                            .map(|it| quote!(::rkv_tables::generated::key_names::<#it>(), ::rkv_tables::generated::key_schema::<#it>())),
                    );
                }
                unread.extend(arguments);
            }
            _ => {}
        }
    }
    (!keys.is_empty()).then(|| quote!((::std::vec![#(#keys),*])))
}

/// Whether the types below these attributes need not have schemas.
fn replaces_schema(attributes: &[Attribute]) -> bool {
    let options = ["with", "schema_with", "skip", "skip_deserializing"];
    attributes.iter().any(|attribute| {
        (attribute.path().is_ident("serde") || attribute.path().is_ident("schemars"))
            && contains_word(attribute.meta.to_token_stream(), &|word| {
                options.iter().any(|option| word == option)
            })
    })
}
