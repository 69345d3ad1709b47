//! Runs of pipelines. A run holds the specs of its stages, and submits each as an ordinary job.

pub(crate) mod area;
pub(crate) mod change;
pub(crate) mod command;
pub(crate) mod decide;
pub(crate) mod record;
pub(crate) mod table;
