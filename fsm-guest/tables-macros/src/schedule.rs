//! The items of `#[service(crons(..))]`.

use proc_macro2::TokenStream;
use quote::quote;
use syn::meta::ParseNestedMeta;
use syn::{LitStr, Path, Result, Token};

use crate::cron::Cron;
use crate::syntax::list;
use crate::{misplaced, name_of};

const USAGE: &str = "a schedule has a name, an expression and a function, as in `crons(digest(\"0 9 * * *\") = Self::digest)`";

#[derive(Default)]
pub(crate) struct Schedules(Vec<(String, LitStr, Path)>);

impl Schedules {
    pub(crate) fn add(&mut self, item: &ParseNestedMeta<'_>) -> Result<()> {
        let name = name_of(item.path.require_ident()?)?;
        let texts = list::<LitStr>(item).unwrap_or_default();
        let (Ok([text]), true) = (<[_; 1]>::try_from(texts), item.input.peek(Token![=])) else {
            return misplaced(&item.path, USAGE);
        };
        if let Err(reason) = text.value().parse::<Cron>() {
            return misplaced(text, reason);
        }
        if self.0.iter().any(|it| it.0 == name) {
            return misplaced(&item.path, "another schedule has this name");
        }
        self.0.push((name, text, item.value()?.parse()?));
        Ok(())
    }

    /// The table for their runs, unless there are none.
    pub(crate) fn table(&self) -> Option<TokenStream> {
        let all = self.0.iter().map(|(name, cron, function)| {
            quote!(::rkv_tables::untyped::Schedule { name: #name, cron: #cron, run: &|tx| #function(tx) })
        });
        (!self.0.is_empty()).then(|| {
            quote!(::rkv_tables::untyped::TableInfo {
                layout: ::rkv_tables::untyped::Schedules::LAYOUT,
                rows: &::rkv_tables::untyped::Schedules(&[#(#all),*]),
            })
        })
    }
}
