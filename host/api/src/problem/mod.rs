//! Errors, and the ways out of them.
