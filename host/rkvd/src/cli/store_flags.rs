//! The flags for the size of the store, of its history and of its requests.

use clap::Args;
use rkv_types::config::{
    DEFAULT_BODY_BYTES, MAX_BODY_BYTES, MAX_VALUE_BYTES, RequestLimits, Retention, StoreFlags,
};

/// A smaller quota has no room for the store's own records.
const MIN_QUOTA_BYTES: u64 = 16 << 10;

// Not a doc comment, which clap would use as the description of the program.
#[derive(Debug, Clone, Copy, Args)]
pub(super) struct StoreArgs {
    /// Quota of the store, as far as the disks allow. The highest value among the nodes counts [default: what fits the
    /// smallest disk]
    #[arg(long, value_name = "BYTES")]
    quota_bytes: Option<u64>,

    /// History that the store keeps, as far as its quota allows: a duration such as 8h, a number of revisions, or `all`.
    /// The longest value among the nodes counts [default: 100,000 changes]
    #[arg(long, value_name = "AMOUNT")]
    keep_history: Option<Retention>,

    /// Size limit of a request of etcd's API, up to 32 MiB. Also replaces the default of --max-value-bytes, and raises
    /// the default of --max-body-bytes
    #[arg(long, value_name = "BYTES")]
    max_request_bytes: Option<usize>,
}

impl StoreArgs {
    /// As in etcd, a quota of 0 stands for the default.
    pub(super) fn flags(self) -> StoreFlags {
        let quota_bytes = self.quota_bytes.filter(|bytes| *bytes > 0);
        StoreFlags {
            quota_bytes: quota_bytes.map(|bytes| bytes.max(MIN_QUOTA_BYTES)),
            keep_history: self.keep_history,
        }
    }

    /// Applies `--max-request-bytes` to the limits that have their default values.
    pub(super) fn adjust(self, mut limits: RequestLimits) -> RequestLimits {
        let Some(wanted) = self.max_request_bytes.filter(|bytes| *bytes > 0) else {
            return limits;
        };
        limits.max_request_bytes = wanted;
        if limits.max_body_bytes == DEFAULT_BODY_BYTES {
            let json_bytes = limits.max_json_bytes();
            limits.max_body_bytes = json_bytes.clamp(DEFAULT_BODY_BYTES, MAX_BODY_BYTES);
        }
        if limits.max_value_bytes == MAX_VALUE_BYTES {
            limits.max_value_bytes = wanted.min(limits.max_body_bytes);
        }
        // Otherwise a node with little memory would accept a value, and refuse to read it.
        limits.max_answer_bytes = limits.max_answer_bytes.max(limits.max_grpc_bytes());
        limits
    }
}
