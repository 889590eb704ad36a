//! `GET /activity`: who keeps a node busy.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The requests that clients have sent to one node in the last 10 to 20 seconds. Rates and percentiles are estimated from a sample.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Activity {
    /// The node.
    pub node: u64,
    /// All calls. Each call of a batch counts.
    pub calls_per_second: f64,
    /// The median time until a response began, in microseconds.
    pub median_us: u64,
    /// The 99th percentile of that time.
    pub p99_us: u64,
    /// The busiest users and addresses, each with the key prefix or the route of most of its calls.
    pub callers: Vec<Busy>,
    /// The busiest keys and key prefixes, each with the caller of most of its calls. A row leaves out the calls of longer prefixes.
    pub prefixes: Vec<Busy>,
    /// The busiest routes, each with the caller of most of its calls.
    pub routes: Vec<Busy>,
    /// The last 128 requests that took 100 ms or more, newest first. They stay beyond the 20 seconds.
    pub slow: Vec<SlowRequest>,
}

/// A caller, a key prefix or a route with many calls.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "BusyRow")]
pub struct Busy {
    /// A caller is `USER@ADDRESS`, or only the address. A connection with a large share has its own row, with its port.
    pub name: String,
    /// The rate of calls.
    pub calls_per_second: f64,
    /// Absent if nothing has more than half of the calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mostly: Option<String>,
}

/// A request whose response began late.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SlowRequest {
    /// When the request ended, in ms since 1970.
    pub time_ms: u64,
    /// How long it took, in ms.
    pub elapsed_ms: u64,
    /// The user and the address.
    pub caller: String,
    /// The method and the path.
    pub route: String,
    /// The beginning of a key of the request.
    pub key: Option<String>,
    /// The HTTP status. 499 if the client has given up.
    pub status: u16,
}
