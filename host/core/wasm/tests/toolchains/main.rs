//! What the tools of other languages read from rkv, and what they hand to it.

mod compatibility;
mod core_modules;
mod wit;
