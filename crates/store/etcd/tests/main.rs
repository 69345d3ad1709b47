//! Integration tests of `prism-etcd`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod kit;

mod conformance;
mod crash;
mod disk_keys;
mod large;
mod leaders;
mod limits;
mod secure;
mod unit;

use prism_test_kit::every_test;

every_test!(group(etcd), needs(etcd));
