//! The microVM driver.

pub mod boot;
