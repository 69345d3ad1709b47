//! Built images: their names, and the nodes that store them.

pub(crate) mod area;
pub(crate) mod change;
pub(crate) mod command;
pub(crate) mod copies;
pub(crate) mod decide;
pub(crate) mod quota;
pub(crate) mod record;
mod trust;
mod users;
