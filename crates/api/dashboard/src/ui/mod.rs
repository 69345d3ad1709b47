//! The components that pages are built from. Each is a template that escapes its own text.

mod action;
mod badge;
mod cell;
mod explain;
mod facts;
mod filters;
mod layout;
mod navigation;
mod table;
mod tabs;
#[cfg(test)]
mod tests;

pub(crate) use action::Action;
pub(crate) use badge::{Badge, Tone};
pub(crate) use cell::Cell;
pub(crate) use explain::Explain;
pub(crate) use facts::Facts;
pub(crate) use filters::Filters;
pub(crate) use layout::{Layout, standalone};
pub(crate) use navigation::{first_allowed_page, is_reachable};
pub(crate) use table::{Column, Table};
pub(crate) use tabs::Tabs;

#[derive(Clone, Debug)]
struct Link {
    label: String,
    href: String,
    current: bool,
}

impl Link {
    fn new(label: impl ToString, href: String, current: bool) -> Self {
        Self {
            label: label.to_string(),
            href,
            current,
        }
    }
}
