//! rkv's key-value store with one more rule: each value below `ports/` is a port number.

use rkv_kv::sdk::stored::Map;
use rkv_kv::sdk::{Context, Failure};
use rkv_kv::{KeyChange, Rules, StoreWith, StoredStore};

rkv_kv::sdk::export_portable!(StoreWith<MyRules>);

/// Clients get this code with the message. Codes below 30 are the store's.
const NOT_A_PORT: u32 = 30;

/// The rules. Everything else is the bundled store.
pub struct MyRules;

impl Rules for MyRules {
    const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "-", env!("CARGO_PKG_NAME"));

    /// Gets all keys that a command has changed, also in a batch or a transaction. An error undoes the whole command.
    fn check(map: &mut Map, _now: &Context, changes: &[KeyChange]) -> Result<(), Failure> {
        for change in changes.iter().filter(|it| it.key.starts_with(b"ports/")) {
            // A deleted key has no value.
            if StoredStore::value(map, &change.key).is_some_and(|value| !is_port(&value)) {
                let key = String::from_utf8_lossy(&change.key);
                return Err(Failure {
                    code: NOT_A_PORT,
                    message: format!("{key:.100} must be a number from 1 to 65535"),
                });
            }
        }
        Ok(())
    }
}

fn is_port(value: &[u8]) -> bool {
    str::from_utf8(value).is_ok_and(|text| matches!(text.parse::<u16>(), Ok(1..)))
}

#[cfg(test)]
mod tests {
    use rkv_kv::api::{Command, Message};
    use rkv_kv::sdk::stored::testing::Host;
    use rkv_kv::sdk::testing::context;

    use super::*;

    #[test]
    fn only_a_port_can_be_stored_below_ports() {
        let mut store = Host::<StoreWith<MyRules>>::new();
        let mut put = |key, value| {
            let outcome = store.apply(context(1), Command::put(key, value).encode_to_vec());
            outcome.response.map(drop).map_err(|failure| failure.code)
        };
        assert_eq!(put("ports/web", "443"), Ok(()));
        assert_eq!(put("ports/web", "https"), Err(NOT_A_PORT));
        assert_eq!(put("names/web", "https"), Ok(()));
    }
}
