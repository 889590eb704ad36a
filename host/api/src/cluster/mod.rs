//! Members, health and statistics.
