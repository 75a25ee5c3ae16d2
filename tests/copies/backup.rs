//! Backup and restore, with restic as the oracle.
