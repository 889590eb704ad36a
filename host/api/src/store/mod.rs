//! Keys, transactions, leases and the history.
