//! Stored machines, whose state the nodes keep on disk.

pub use rkv_api::machines::MapSize;
use rkv_api::machines::PairPage;
use rkv_api::machines::pairs::EditedPairs;
pub use rkv_api::machines::pairs::{PairEdit, PairEdits};
use rkv_api::text::{Key, Value};
use serde::Serialize;

use crate::call::Repeat;
use crate::keys::{encoded_bytes, to_json};
use crate::machine::Module;
use crate::switch::{Activated, Options};
use crate::transport::Call;
use crate::{Client, Error};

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
    key: Key,
    #[serde(flatten)]
    value: Value,
}

impl From<Pair> for RawPair {
    fn from(pair: Pair) -> Self {
        Self {
            key: Key::printable(&pair.key),
            value: Value::printable(&pair.value),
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
        let (name, prefix) = (encoded_bytes(name.as_bytes()), encoded_bytes(prefix));
        let after = after.map(|key| format!("&after={}", encoded_bytes(key)));
        let after = after.unwrap_or_default();
        let target = format!("/machines/{name}/state?limit={limit}&prefix={prefix}{after}");
        let PairPage { items, more } = self.get_json(&target).await?;
        let pairs = items.into_iter().map(|pair| Pair {
            key: pair.key.into(),
            value: pair.value.into(),
        });
        Ok((pairs.collect(), more))
    }

    /// Changes raw pairs of this client's machine in one transaction, and returns the number of its pairs. Needs the role root.
    ///
    /// # Errors
    /// See [`Error`]. The refusal has the code 10 if a pair does not have the expected value.
    pub async fn edit_pairs(&self, edits: &PairEdits) -> Result<u64, Error> {
        let call = Call::post(self.route("state"), to_json(edits)).once();
        let EditedPairs { pairs } = self.call(call, Repeat::Safe).await?.json()?;
        Ok(pairs)
    }

    /// Uploads the key-value store that is bundled with the leader's rkvd, like [`upload`](Self::upload).
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn upload_bundled(&self) -> Result<Module, Error> {
        self.post_module("/fsm/bundled", Vec::new()).await?.json()
    }

    /// Activates the bundled store in `main`. Does not [finish the upgrade](Self::finish_upgrade). Safe to repeat.
    ///
    /// # Errors
    /// See [`Error`]. Without [`Options::force`], the cluster refuses to replace a store that no release has bundled.
    pub async fn upgrade_store(&self, options: Options) -> Result<Activated, Error> {
        let call = Call::post(
            options.target("/upgrade/store", self.extras.parameters()),
            Vec::new(),
        );
        self.switch(call, Repeat::Unsafe).await
    }
}
