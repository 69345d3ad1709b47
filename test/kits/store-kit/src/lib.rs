//! Test support for stores: the conformance suite, an in-memory store and an etcd fixture. It is a
//! separate crate so that production code compiles identically with and without tests.

#![forbid(unsafe_code)]

pub mod conformance;
pub mod etcd;
mod fake;
mod prefixed;

pub use fake::FakeStore;
pub use prefixed::PrefixedStore;
