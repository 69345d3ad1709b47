//! Decides which relative binds of a stack are mounted from its directory on a node.

use std::collections::{BTreeMap, BTreeSet};

use prism_spec::HostSource;
use prism_types::NodeId;

use crate::binds::{ancestors, path_below};
use crate::names::bind_volume_name;
use crate::{BindInput, TranslateOptions};

/// The relative binds that are mounted from a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostBinds {
    /// The node that runs the services with relative binds.
    pub node: Option<NodeId>,
    /// The mounted sources. All others are copied.
    pub sources: BTreeMap<String, HostSource>,
    /// The mounted sources that do not exist yet.
    pub missing: BTreeSet<String>,
}

impl TranslateOptions {
    /// Whether a managed volume holds a copy of the source.
    pub fn has_copy(&self, source: &str) -> bool {
        ancestors(source).any(|path| {
            self.existing_volumes
                .contains(&bind_volume_name(&self.name, path))
        })
    }
}

/// Whether one clean relative path is or contains the other.
pub fn sources_overlap(a: &str, b: &str) -> bool {
    ancestors(a).any(|path| path == b) || ancestors(b).any(|path| path == a)
}

/// The sources that a deploy from another directory leaves in the stack's own directory: data, and
/// those that are `blank` in the other directory. The rest is code, which that deploy uploads.
pub fn retained_sources(
    binds: &BTreeMap<String, BindInput>,
    stored: &BTreeMap<String, HostSource>,
    blank: &BTreeSet<String>,
) -> BTreeMap<String, HostSource> {
    let retained = |bind: &BindInput| {
        let (parent, known) =
            ancestors(&bind.source).find_map(|path| stored.get_key_value(path))?;
        let is_shared = binds
            .values()
            .any(|other| other.writable && sources_overlap(&other.source, &bind.source));
        if !is_shared && !known.written && known.version.is_some() && !blank.contains(&bind.source)
        {
            return None;
        }
        let mut source = known.clone();
        source.written |= bind.writable;
        if let Some(rest) = path_below(&bind.source, parent) {
            (source.path, source.inode) = (format!("{}/{rest}", known.path), None);
        }
        Some((bind.source.clone(), source))
    };
    binds.values().filter_map(retained).collect()
}

/// A source whose path has changed although it lies in a directory that services write to. One of
/// them may have replaced it with a link to other files of the node.
pub fn redirected_source<'a>(
    stored: &BTreeMap<String, HostSource>,
    sources: &'a BTreeMap<String, HostSource>,
) -> Option<(&'a String, &'a HostSource)> {
    sources.iter().find(|(name, source)| {
        stored.get(*name).is_some_and(|old| old.path != source.path)
            && stored.iter().any(|(parent, it)| {
                it.written && parent != *name && ancestors(name).any(|path| path == parent.as_str())
            })
    })
}
