//! Tuples, and the texts that become their elements.

mod cron;
mod packing;
