//! Mirroring between two clusters.
