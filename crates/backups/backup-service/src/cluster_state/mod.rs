//! Copies the cluster's state and the objects that it refers to into a file or a directory, and
//! reads them back. `prism-control` commits a restored state, because it is the only writer.

mod agent_directory;
mod blobs;
pub(crate) mod directory;
pub(crate) mod file;
pub(crate) mod gaps;
mod images;
pub(crate) mod load;
mod programs;
pub(crate) mod space;
#[cfg(test)]
mod tests;
