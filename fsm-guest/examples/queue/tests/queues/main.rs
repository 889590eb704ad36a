//! The queue on a map in memory.

mod jobs;
mod model;
