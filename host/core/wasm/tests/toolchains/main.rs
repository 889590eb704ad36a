//! What the tools of other languages read from rkv, and what they hand to it.

mod core_modules;
mod wit;
