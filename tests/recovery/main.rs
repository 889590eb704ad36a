//! Backup and restore, recovery after the loss of a majority, and verification of data directories.

mod backup;
mod end_users;
mod files;
mod formats;
mod kept;
mod machines;
mod maps;
mod migrate;
mod modules;
mod positions;
mod recover;
mod restore;
mod samples;
mod tools;
mod verify;
