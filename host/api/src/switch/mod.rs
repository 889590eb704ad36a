//! Dry runs, activations, rollbacks and kept states.
