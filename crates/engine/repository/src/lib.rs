//! Backup repositories in restic's format.
