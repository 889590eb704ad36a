//! `#[service]`.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::meta::ParseNestedMeta;
use syn::parse::Parser;
use syn::spanned::Spanned;
use syn::{
    Attribute, Expr, Field, FnArg, Ident, ImplItem, ImplItemFn, ItemImpl, Lit, LitStr, Pat,
    PatType, Path, Result, ReturnType, Signature, Token, Type, Visibility, parse_quote,
};

use crate::outbox::Outbox;
use crate::schedule::Schedules;
use crate::syntax::{conditions_of, list};
use crate::{constant, misplaced, name_of, notes};

const FIRST_PARAMETER: &str =
    "a command begins with `tx: &mut Tx`, and a query with `db: &Db`; remove `pub` from a helper";

#[derive(Default)]
struct Options {
    name: Option<LitStr>,
    protocols: Vec<LitStr>,
    tables: Vec<Path>,
    dropped: Vec<String>,
    events: Vec<(Ident, Type)>,
    outboxes: Vec<Outbox>,
    schedules: Schedules,
    init: Option<Path>,
}

impl Options {
    fn add(&mut self, option: &ParseNestedMeta<'_>) -> Result<()> {
        match option.path.require_ident()?.to_string().as_str() {
            "name" => self.name = Some(option.value()?.parse()?),
            "protocols" => self.protocols.extend(list::<LitStr>(option)?),
            "tables" => self.tables.extend(list::<Path>(option)?),
            "drop" => {
                for name in list::<Ident>(option)? {
                    self.dropped.push(name_of(&name)?);
                }
            }
            "events" => option.parse_nested_meta(|event| {
                if !event.input.peek(Token![=]) {
                    return Err(event.error("name the type of its data, as in `events(sold = Booking)`"));
                }
                let name = event.path.require_ident()?.clone();
                self.events.push((name, event.value()?.parse()?));
                Ok(())
            })?,
            "outboxes" => option.parse_nested_meta(|item| Outbox::parse(&item).map(|it| self.outboxes.push(it)))?,
            "crons" => option.parse_nested_meta(|item| self.schedules.add(&item))?,
            "init" => self.init = Some(option.value()?.parse()?),
            _ => return Err(option.error(
                "unknown option; there are `tables(..)`, `events(..)`, `outboxes(..)`, `crons(..)`, `init = function`, `drop(..)`, `protocols(..)` and `name = \"..\"`",
            )),
        }
        Ok(())
    }
}

pub(crate) fn expand(options: TokenStream, block: &mut ItemImpl) -> Result<TokenStream> {
    let functions = block.items.iter_mut().filter_map(|item| match item {
        ImplItem::Fn(it) if matches!(it.vis, Visibility::Public(_)) => Some(take_attributes(it)),
        _ => None,
    });
    let functions: Vec<ImplItemFn> = functions.collect();
    if block.trait_.is_some() || !block.generics.params.is_empty() {
        let fix = "a service is a plain `impl`, without a trait or generic parameters";
        return misplaced(&block.self_ty, fix);
    }
    let mut parsed = Options::default();
    syn::meta::parser(|option| parsed.add(&option)).parse2(options)?;
    let (service, [mut structs, mut commands, mut queries, mut allowed]) =
        (&block.self_ty, [const { Vec::new() }; 4]);
    for function in &functions {
        let mut audiences = function.attrs.iter().filter_map(audience_of);
        if let Some(audience) = audiences.next() {
            let name = name_of(&function.sig.ident)?;
            allowed.push(quote!((#name, ::rkv_tables::untyped::Allow::#audience)));
        }
        if audiences.next().is_some() {
            return misplaced(
                &function.sig.ident,
                "choose either `#[allow(users)]` or `#[allow(anyone)]`",
            );
        }
        let calls = if is_command(&function.sig)? {
            &mut commands
        } else {
            &mut queries
        };
        calls.push(call(service, function, &mut structs)?);
    }
    let (mut constants, mut events) = (Vec::new(), Vec::new());
    for (ident, data) in &parsed.events {
        let (name, constant) = (name_of(ident)?, constant("", ident));
        let doc = format!("The events whose keys begin with `{name}/`.");
        constants.push(quote! {
            #[doc = #doc]
            pub const #constant: ::rkv_tables::Event<#data> = ::rkv_tables::Event::new(#name);
        });
        events.push(quote!((#name, &::rkv_tables::generated::referenced::<#data>)));
    }
    let mut built_in = Vec::new();
    for outbox in &parsed.outboxes {
        constants.extend(outbox.constant()?);
        built_in.push(outbox.table()?);
    }
    built_in.extend(parsed.schedules.table());
    let init = parsed.init.iter();
    let name = parsed.name.as_ref();
    let name = name.map_or(quote!(env!("CARGO_PKG_NAME")), |name| quote!(#name));
    let (protocols, tables, dropped) = (&parsed.protocols, &parsed.tables, &parsed.dropped);
    Ok(quote! {
        impl #service {
            #(#constants)*
        }

        const _: () = {
            #(#structs)*

            #[automatically_derived]
            impl ::rkv_tables::Service for #service {
                fn definition() -> &'static ::rkv_tables::untyped::Definition {
                    const { &::rkv_tables::untyped::Definition {
                        name: #name,
                        version: env!("CARGO_PKG_VERSION"),
                        language: ::rkv_tables::untyped::Language::Rust,
                        protocols: &[#(#protocols),*],
                        tables: &[#(::rkv_tables::generated::table_of::<#tables>(),)* #(#built_in),*],
                        dropped: &[#(#dropped),*],
                        commands: &[#(#commands),*],
                        queries: &[#(#queries),*],
                        events: &[#(#events),*],
                    } }
                }

                fn allowed() -> ::rkv_tables::untyped::Allowed {
                    &[#(#allowed),*]
                }

                #(fn init() -> Option<::rkv_tables::untyped::Routine> {
                    Some(&|tx| #init(tx))
                })*
            }
        };

        ::rkv_tables::rkv_fsm::export_stored!(::rkv_tables::Machine<#service>);
    })
}

/// The variant of `Allow` that an attribute names.
fn audience_of(attribute: &Attribute) -> Option<TokenStream> {
    let attribute = Some(attribute).filter(|it| it.path().is_ident("allow"))?;
    match attribute.parse_args::<Ident>().ok()?.to_string().as_str() {
        "users" => Some(quote!(Users)),
        "anyone" => Some(quote!(Anyone)),
        _ => None,
    }
}

/// Removes the attributes that only this macro understands. Returns the function as it was before.
fn take_attributes(function: &mut ImplItemFn) -> ImplItemFn {
    let whole = function.clone();
    function.attrs.retain(|attr| audience_of(attr).is_none());
    for parameter in &mut function.sig.inputs {
        if let FnArg::Typed(parameter) = parameter {
            let ours = ["arguments", "doc", "schemars", "serde"];
            let attributes = &mut parameter.attrs;
            attributes.retain(|attribute| !ours.iter().any(|name| attribute.path().is_ident(name)));
        }
    }
    whole
}

fn is_command(signature: &Signature) -> Result<bool> {
    let Some(first) = signature.inputs.first() else {
        return misplaced(&signature.ident, FIRST_PARAMETER);
    };
    if let FnArg::Typed(parameter) = first
        && let Type::Reference(reference) = &*parameter.ty
        && let Type::Path(path) = &*reference.elem
        && let Some(last) = path.path.segments.last()
    {
        match reference.mutability {
            Some(_) if last.ident == "Tx" => return Ok(true),
            None if last.ident == "Db" => return Ok(false),
            _ => {}
        }
    }
    misplaced(first, FIRST_PARAMETER)
}

/// Generates the `Call` of a function, and appends the struct of its arguments to `structs`.
fn call(
    service: &Type,
    function: &ImplItemFn,
    structs: &mut Vec<TokenStream>,
) -> Result<TokenStream> {
    let signature = &function.sig;
    if let Some(word) = &signature.asyncness {
        return misplaced(word, "a command or query cannot wait; remove `async`");
    }
    if !signature.generics.params.is_empty() {
        return misplaced(
            &signature.generics,
            "a command or query cannot be generic; name its types",
        );
    }
    let ReturnType::Type(_, returned) = &signature.output else {
        return misplaced(
            &signature.ident,
            "a command or query returns a `Result`; add `-> Result<()>`",
        );
    };
    let parameters = signature.inputs.iter().skip(1).filter_map(|it| match it {
        FnArg::Typed(parameter) => Some(parameter),
        FnArg::Receiver(_) => None,
    });
    let parameters: Vec<&PatType> = parameters.collect();
    let (ident, name) = (&signature.ident, name_of(&signature.ident)?);
    let is_whole = |it: &Attribute| it.path().is_ident("arguments");
    let whole = parameters.iter().find(|it| it.attrs.iter().any(is_whole));
    let mut is_plain = false;
    let (arguments, values) = match whole {
        Some(PatType { ty, .. }) if parameters.len() == 1 => (quote!(#ty), vec![quote!(arguments)]),
        Some(whole) => {
            return misplaced(
                whole,
                "`#[arguments]` has all arguments; move the others into its struct",
            );
        }
        None => {
            let type_name = format_ident!("ArgumentsOf_{name}");
            let names = parameters.iter().map(|parameter| argument(parameter));
            let names = names.collect::<Result<Vec<&Ident>>>()?;
            let fields = parameters.iter().zip(&names);
            let fields =
                fields.map(|(PatType { attrs, ty, .. }, name)| parse_quote!(#(#attrs)* #name: #ty));
            let mut fields: Vec<Field> = fields.collect();
            for field in &mut fields {
                notes::add_aliases(&mut field.attrs);
            }
            // serde would take the fields of a flattened enum or map for unknown fields.
            is_plain = fields
                .iter()
                .all(|field| conditions_of(&field.attrs, &["flatten"]).is_empty());
            let deny = is_plain.then(|| quote!(deny_unknown_fields,));
            structs.push(quote! {
                #[derive(::rkv_tables::serde::Serialize, ::rkv_tables::serde::Deserialize, ::rkv_tables::schemars::JsonSchema)]
                #[serde(crate = "::rkv_tables::serde", #deny expecting = "an object")]
                #[schemars(crate = "::rkv_tables::schemars")]
                #[schemars(extend("x-note data" = true, "x-note custom" = (!#is_plain)))]
                #[allow(non_camel_case_types, reason = "it has the name of its function")]
                struct #type_name { #(#fields),* }
            });
            (
                quote!(#type_name),
                names.iter().map(|name| quote!(arguments.#name)).collect(),
            )
        }
    };
    let doc = documentation(&function.attrs);
    let result =
        quote_spanned!(returned.span()=> <#returned as ::rkv_tables::generated::Outcome>::Value);
    let reply = quote_spanned!(returned.span()=> ::rkv_tables::generated::reply);
    Ok(quote!(::rkv_tables::untyped::Call {
        name: #name,
        doc: #doc,
        arguments: &::rkv_tables::generated::inline::<#arguments>,
        result: &::rkv_tables::generated::referenced::<#result>,
        run: &|tables, json| {
            #[allow(unused_variables, reason = "there may be none")]
            let arguments: #arguments = ::rkv_tables::generated::arguments(#name, json, #is_plain)?;
            #reply(<#service>::#ident(tables, #(#values),*))
        },
    }))
}

fn argument(parameter: &PatType) -> Result<&Ident> {
    if let Type::Reference(_) = &*parameter.ty {
        let fix = "an argument owns its value; use `String` for `&str`, and `Vec<T>` for `&[T]`";
        return misplaced(&parameter.ty, fix);
    }
    match &*parameter.pat {
        Pat::Ident(name) => Ok(&name.ident),
        other => misplaced(
            other,
            "clients send an argument by its name; write one here",
        ),
    }
}

fn documentation(attributes: &[Attribute]) -> String {
    let lines = attributes.iter().filter(|it| it.path().is_ident("doc"));
    let lines = lines.filter_map(|it| match &it.meta.require_name_value().ok()?.value {
        Expr::Lit(syn::ExprLit {
            lit: Lit::Str(line),
            ..
        }) => Some(line.value()),
        _ => None,
    });
    let lines: Vec<String> = lines.map(|line| line.trim().to_owned()).collect();
    lines.join("\n")
}
