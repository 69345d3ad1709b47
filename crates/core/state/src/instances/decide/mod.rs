//! Decides the commands on instances.

pub(crate) mod disconnect;
pub(crate) mod fork;
pub(crate) mod instance;
pub(crate) mod instance_report;
pub(crate) mod pause;
mod request_rules;
pub(crate) mod reservation;
pub(crate) mod sandbox;
