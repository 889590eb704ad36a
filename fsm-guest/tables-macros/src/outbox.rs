//! An item of `#[service(outboxes(..))]`.

use proc_macro2::TokenStream;
use quote::quote;
use syn::meta::ParseNestedMeta;
use syn::{Ident, LitInt, Path, Result, Token, Type};

use crate::syntax::list;
use crate::{constant, misplaced, name_of};

const USAGE: &str = "an outbox has either `data` or `changes`, as in `outboxes(mail = Mail)`, \
                     `outboxes(mail(data = Mail, reply = Self::mailed))` or `outboxes(feed(changes(Booking)))`";

pub(crate) struct Outbox {
    ident: Ident,
    data: Option<Type>,
    reply: Option<Path>,
    failed: Option<Path>,
    attempts: Option<LitInt>,
    alias: Option<Ident>,
    changes: Vec<Path>,
}

impl Outbox {
    pub(crate) fn parse(item: &ParseNestedMeta<'_>) -> Result<Self> {
        let mut outbox = Self {
            ident: item.path.require_ident()?.clone(),
            data: None,
            reply: None,
            failed: None,
            attempts: None,
            alias: None,
            changes: Vec::new(),
        };
        if item.input.peek(Token![=]) {
            outbox.data = Some(item.value()?.parse()?);
        } else if item.input.peek(syn::token::Paren) {
            item.parse_nested_meta(|option| outbox.add(&option))?;
        }
        match (
            outbox.changes.is_empty(),
            &outbox.data,
            outbox.reply.as_ref().or(outbox.failed.as_ref()),
        ) {
            (true, Some(_), _) | (false, None, None) => Ok(outbox),
            (false, None, Some(reply)) => misplaced(
                reply,
                "an outbox with `changes` takes no replies, and has no `failed`",
            ),
            _ => misplaced(&outbox.ident, USAGE),
        }
    }

    fn add(&mut self, option: &ParseNestedMeta<'_>) -> Result<()> {
        match option.path.require_ident()?.to_string().as_str() {
            "data" => self.data = Some(option.value()?.parse()?),
            "reply" => self.reply = Some(option.value()?.parse()?),
            "failed" => self.failed = Some(option.value()?.parse()?),
            "attempts" => self.attempts = Some(option.value()?.parse()?),
            "alias" => self.alias = Some(option.value()?.parse()?),
            "changes" => self.changes.extend(list::<Path>(option)?),
            _ => return Err(option.error(
                "unknown option; there are `data = Type`, `reply = function`, `failed = function`, `attempts = 100`, `changes(..)` and `alias = old`",
            )),
        }
        Ok(())
    }

    /// The constant for `Tx::send`. An outbox with `changes` has none.
    pub(crate) fn constant(&self) -> Result<Option<TokenStream>> {
        let (name, constant) = (name_of(&self.ident)?, constant("", &self.ident));
        let doc = format!("The outbox `{name}`.");
        Ok(self.data.as_ref().map(|data| {
            quote! {
                #[doc = #doc]
                pub const #constant: ::rkv_tables::Outbox<#data> = ::rkv_tables::Outbox::new(#name);
            }
        }))
    }

    pub(crate) fn table(&self) -> Result<TokenStream> {
        let (name, stored) = (
            name_of(&self.ident)?,
            name_of(self.alias.as_ref().unwrap_or(&self.ident))?,
        );
        let (info, changes, data) = (
            quote!(::rkv_tables::untyped::OutboxInfo),
            &self.changes,
            &self.data,
        );
        let describe = data.as_ref().map_or(
            quote!(#info::CHANGE),
            |it| quote!(&::rkv_tables::generated::referenced::<#it>),
        );
        let attempts = self
            .attempts
            .as_ref()
            .map_or(quote!(#info::ATTEMPTS), |it| quote!(#it));
        let reply_of = |function: &Path, reply: TokenStream| {
            quote!(::rkv_tables::untyped::Reply {
                describe: &|generator| ::rkv_tables::generated::describe_reply::<#data, #reply>(#function, generator),
                read: &|json| ::rkv_tables::generated::parse_message::<#data>(json).map(|_| ()),
                check: &::rkv_tables::generated::check_data::<#data>,
                run: &|tx, json| ::rkv_tables::generated::run_reply::<#data, #reply>(#function, tx, json),
            })
        };
        let reply = self.reply.as_ref().map(|reply| reply_of(reply, quote!(_)));
        let reply = reply.map_or(quote!(None), |it| quote!(Some(#it)));
        let mut rows = quote!(#info {
            data: #describe,
            reply: #reply,
            attempts: #attempts,
            changes: &[#(<#changes as ::rkv_tables::Table>::LAYOUT.name),*],
        });
        if let Some(function) = &self.failed {
            let failed = reply_of(function, quote!(::std::string::String));
            rows = quote!(::rkv_tables::untyped::WithFailed(#rows, #failed));
        }
        Ok(quote!(::rkv_tables::untyped::TableInfo {
            layout: &#info::layout(#name, #stored),
            rows: &#rows,
        }))
    }
}
