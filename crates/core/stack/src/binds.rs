//! Decides which relative bind sources live in managed volumes.
//!
//! A source that has a volume is a root. Sources below a root mount a subpath of its volume, and
//! sources above it mount the volume as well, so overlapping binds see the same files.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use prism_compose::ComposeProject;
use prism_spec::limits::PATH_MAX;

use crate::inputs::relative_binds;
use crate::names::bind_volume_name;
use crate::{BindInput, TranslateOptions};

pub(crate) struct BindLayout {
    sources: BTreeMap<String, BindInput>,
    roots: BTreeSet<String>,
}

impl BindLayout {
    pub fn new(project: &ComposeProject, options: &TranslateOptions) -> Self {
        let mut sources = relative_binds(project);
        sources.retain(|source, _| {
            source.len() <= PATH_MAX && !options.host_binds.sources.contains_key(source)
        });
        let mut outermost_first: Vec<&BindInput> = sources.values().collect();
        outermost_first.sort_by_cached_key(|bind| ancestors(&bind.source).count());
        let mut roots = BTreeSet::new();
        for bind in outermost_first {
            let is_uploaded = options.trees.contains_key(&bind.source);
            let needs_volume = bind.writable || !is_uploaded;
            // A volume that no bind names any more gets no uploads, so it must not hide new ones.
            let existing = ancestors(&bind.source)
                .filter(|path| needs_volume || sources.contains_key(*path))
                .find(|path| {
                    options
                        .existing_volumes
                        .contains(&bind_volume_name(&options.name, path))
                });
            if let Some(root) = existing {
                roots.insert(root.to_owned());
            } else if needs_volume && !ancestors(&bind.source).any(|path| roots.contains(path)) {
                roots.insert(bind.source.clone());
            }
        }
        Self { sources, roots }
    }

    pub fn is_writable(&self, source: &str) -> bool {
        self.sources.get(source).is_some_and(|bind| bind.writable)
    }

    /// The nearest root at or above `source`.
    pub fn root_of<'a>(&self, source: &'a str) -> Option<&'a str> {
        ancestors(source).find(|path| self.roots.contains(*path))
    }

    /// The roots below `source`, each with its path relative to `source`.
    pub fn roots_below<'a>(&'a self, source: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.roots
            .iter()
            .filter_map(move |root| Some((root.as_str(), path_below(root, source)?)))
    }
}

/// A clean path and the directories that contain it, nearest first.
pub(crate) fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    successors(Some(path), |path| match path.rsplit_once('/') {
        Some((_, ".." | "")) => None,
        Some(("", _)) => Some("/"),
        Some((parent, _)) => Some(parent),
        None => (!matches!(*path, "." | ".." | "~")).then_some("."),
    })
}

/// The rest of a relative path that lies strictly below `directory`.
pub(crate) fn path_below<'a>(path: &'a str, directory: &str) -> Option<&'a str> {
    let rest = match directory {
        "." => path,
        _ => path.strip_prefix(directory)?.strip_prefix('/')?,
    };
    ancestors(path)
        .skip(1)
        .any(|parent| parent == directory)
        .then_some(rest)
}

/// A bind source as Compose files write it.
pub fn source_label(source: &str) -> String {
    match path_below(source, ".") {
        Some(_) => format!("./{source}"),
        None => source.to_owned(),
    }
}

/// A warning if a node may be unable to give an import to a Docker container's `USER[:GROUP]`.
pub fn docker_import_warning(user: &str, at: &str) -> Option<String> {
    let name = user
        .split(':')
        .next()
        .filter(|name| !matches!(*name, "" | "0" | "root"))?;
    let cause = match name.parse::<u32>() {
        Ok(_) => "Unless the node runs as root",
        Err(_) => "Because the node cannot look up names in a Docker image",
    };
    Some(format!(
        "{cause}, your files in {at} are opened to all of the container's users instead of being given to user {name}. PostgreSQL and some other programs refuse such modes; import with a numeric `user` on a node that runs as root."
    ))
}
