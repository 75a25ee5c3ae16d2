//! Bucket replication and import.
