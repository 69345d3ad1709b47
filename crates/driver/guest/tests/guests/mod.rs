//! Tests of the init under QEMU. A boot takes seconds, so related checks share one guest.

mod commands;
mod files;
mod fixture;
mod lifecycle;
