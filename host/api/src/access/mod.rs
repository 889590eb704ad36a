//! Users, roles, tokens and certificates.
