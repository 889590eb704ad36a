//! Warns the author of a live query that grows towards a limit, while it still works.

use std::collections::BTreeSet;

use rkv_types::ModuleId;

use super::{MAX_FUEL, MAX_LIVE_BYTES};

/// The most queries of one module that get a warning.
const MAX_WARNED: usize = 1_000;

/// The queries of the active module that have got their warning.
#[derive(Debug, Default)]
pub(super) struct Costs {
    module: Option<ModuleId>,
    warned: BTreeSet<String>,
}

impl Costs {
    /// A warning for the first run of a query that has used more than half of a limit. `message` is `{"name":ARGUMENTS}`.
    pub(super) fn warning(
        &mut self,
        module: ModuleId,
        message: &[u8],
        fuel: u64,
        bytes: usize,
    ) -> Option<String> {
        let (cost, advice) = if fuel > MAX_FUEL / 2 {
            (
                format!("has used {fuel} units of fuel, and fails above {MAX_FUEL}"),
                "read fewer rows, with an index or a page, or keep a total in a row that the commands update",
            )
        } else if bytes > MAX_LIVE_BYTES / 2 {
            (
                format!("has returned {bytes} bytes, and fails above {MAX_LIVE_BYTES}"),
                "return a smaller page",
            )
        } else {
            return None;
        };
        if self.module.replace(module) != Some(module) {
            self.warned.clear();
        }
        let name = str::from_utf8(message.split(|byte| *byte == b'"').nth(1)?).ok();
        let name = name.filter(|name| rkv_schema::is_name(name))?;
        let is_first = self.warned.len() < MAX_WARNED && self.warned.insert(name.to_owned());
        is_first.then(|| format!("the live query {name} {cost}: {advice}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_live_query_using_over_half_its_fuel_or_size_limit_warns_once_per_module() {
        let (mut costs, half) = (Costs::default(), MAX_FUEL / 2);
        let mut warning = |module: u8, message: &str, fuel: u64, bytes: usize| {
            let found = costs.warning(ModuleId([module; 32]), message.as_bytes(), fuel, bytes);
            found.unwrap_or_default()
        };
        assert_eq!(warning(1, r#"{"sum":{}}"#, half, MAX_LIVE_BYTES / 2), "");
        assert!(
            warning(1, r#"{"sum":{}}"#, half + 1, 0).starts_with("the live query sum has used")
        );
        assert_eq!(warning(1, r#"{"sum":{"of":2}}"#, half + 1, 0), "");
        assert!(warning(1, r#"{"all":{}}"#, 0, MAX_LIVE_BYTES).contains("all has returned"));
        assert!(warning(2, r#"{"sum":{}}"#, half + 1, 0).contains("keep a total"));
    }
}
