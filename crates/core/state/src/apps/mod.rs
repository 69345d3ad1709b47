//! Apps: the stored settings from which `prismctl deploy` derives a group of workloads.

pub(crate) mod area;
pub(crate) mod change;
pub(crate) mod command;
pub(crate) mod decide;
pub(crate) mod follow;
pub(crate) mod record;
pub(crate) mod rollback;
