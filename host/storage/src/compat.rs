//! Keeps older builds out of a data directory whose log version they do not know.

use rkv_wire::versions;

use super::schema::{
    SCHEMA_OF_FORMAT_3, SCHEMA_OF_FORMAT_5, SCHEMA_OF_FORMAT_6, SCHEMA_OF_FORMAT_7,
};

/// The lowest schema version that a data directory must have at a log version. `None` if any will do.
pub(super) fn schema_for(log_version: u32) -> Option<u32> {
    match log_version {
        versions::HAS_BOUNDS.. => Some(SCHEMA_OF_FORMAT_7),
        versions::HAS_COMMAND_RIGHTS.. => Some(SCHEMA_OF_FORMAT_6),
        versions::HAS_MAPS.. => Some(SCHEMA_OF_FORMAT_5),
        versions::HAS_PARTS.. => Some(SCHEMA_OF_FORMAT_3),
        _ => None,
    }
}
