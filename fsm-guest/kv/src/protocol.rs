//! How the store presents itself and its refusals.

use rkv_fsm::{Description, Failure};
use rkv_kv_api::{PROTOCOL, Refusal};

/// The version of the snapshot format.
pub const SCHEMA: u32 = 3;

pub(crate) fn description() -> Description {
    Description {
        name: "kv".to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        schema: SCHEMA,
        reads_schemas: vec![SCHEMA],
        protocols: vec![PROTOCOL.to_owned()],
    }
}

pub(crate) fn failure(refusal: Refusal) -> Failure {
    Failure {
        code: refusal.code(),
        message: refusal.text().to_owned(),
    }
}

pub(crate) fn malformed(error: &prost::DecodeError) -> Failure {
    Failure {
        code: Refusal::Malformed.code(),
        message: format!("{}: {error}", Refusal::Malformed.text()),
    }
}
