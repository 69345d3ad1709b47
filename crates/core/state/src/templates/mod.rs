//! Sandbox templates.

pub(crate) mod area;
pub(crate) mod change;
pub(crate) mod command;
pub(crate) mod decide;
mod key;
pub(crate) mod record;
