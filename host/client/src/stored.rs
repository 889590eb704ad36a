//! Stored machines, whose state the nodes keep on disk.

use serde::{Deserialize, Serialize};

use crate::call::Repeat;
use crate::json::{KeyValue, RawKey, RawValue};
use crate::keys::encoded_bytes;
use crate::machine::Module;
use crate::switch::{Activated, Options};
use crate::transport::Call;
use crate::{Client, Error};

/// The size of a stored machine, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MapSize {
    /// The size of the pairs, as counted against the quota.
    pub used_bytes: u64,
    /// The quota.
    pub quota_bytes: u64,
    /// The size of the machine's file on the node that answered.
    pub file_bytes: u64,
}

/// A key of a stored machine with its value, as the module has written them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(into = "RawPair")]
#[non_exhaustive]
pub struct Pair {
    /// The key.
    pub key: Vec<u8>,
    /// The value.
    pub value: Vec<u8>,
}

#[derive(Serialize)]
struct RawPair {
    #[serde(flatten)]
    key: RawKey,
    #[serde(flatten)]
    value: RawValue,
}

impl From<Pair> for RawPair {
    fn from(pair: Pair) -> Self {
        Self {
            key: pair.key.as_slice().into(),
            value: pair.value.as_slice().into(),
        }
    }
}

impl Client {
    /// Up to `limit` pairs of the stored machine `name` that have a prefix and follow the key `after`. Also tells whether
    /// there are more. Needs the role root.
    ///
    /// # Errors
    /// See [`Error`]. A machine that keeps its state in memory refuses.
    pub async fn pairs(
        &self,
        name: &str,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: u32,
    ) -> Result<(Vec<Pair>, bool), Error> {
        #[derive(Deserialize)]
        struct Page {
            items: Vec<KeyValue>,
            more: bool,
        }
        let (name, prefix) = (encoded_bytes(name.as_bytes()), encoded_bytes(prefix));
        let after = after.map(|key| format!("&after={}", encoded_bytes(key)));
        let after = after.unwrap_or_default();
        let target = format!("/machines/{name}/state?limit={limit}&prefix={prefix}{after}");
        let Page { items, more } = self.get_json(&target).await?;
        let pair = |KeyValue { key, value, .. }| Pair { key, value };
        Ok((items.into_iter().map(pair).collect(), more))
    }

    /// Uploads the key-value store that is bundled with the leader's rkvd, like [`upload`](Self::upload).
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn upload_bundled(&self) -> Result<Module, Error> {
        let call = Call::post("/fsm/bundled", Vec::new())
            .slow(self.timeout)
            .compiling();
        self.call(call, Repeat::Safe).await?.json()
    }

    /// Activates the bundled store in `main`. Does not [finish the upgrade](Self::finish_upgrade). Safe to repeat.
    ///
    /// # Errors
    /// See [`Error`]. Without [`Options::force`], the cluster refuses to replace a store that no release has bundled.
    pub async fn upgrade_store(&self, options: Options) -> Result<Activated, Error> {
        let call = Call::post(options.target("/upgrade/store", None), Vec::new());
        self.switch(call, Repeat::Unsafe).await
    }
}
