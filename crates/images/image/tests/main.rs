//! Integration tests of `prism-image`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod kit;

mod arrivals;
mod builds;
mod damage;
mod images;
mod images_hostile;
mod images_implied;
mod own_files;
mod settings;
mod sizes;
mod snapshots;

use prism_test_kit::every_test;

every_test!(group(sandbox), also_as_user);
