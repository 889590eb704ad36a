//! Services: schemas, rows and end users.
