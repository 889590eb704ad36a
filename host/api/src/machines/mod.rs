//! State machines and modules.
