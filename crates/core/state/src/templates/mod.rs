//! Sandbox templates.

pub(crate) mod decide;
pub(crate) mod record;
