//! The handlers of services: functions, tables, live queries and end users.

pub(super) mod end_users;
pub(super) mod functions;
pub(super) mod live;
pub(super) mod operator;
pub(super) mod routes;
pub(super) mod rows;
pub(super) mod socket;
pub(super) mod tables;
