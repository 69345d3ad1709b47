//! The rules by which an app's new volumes take over the files of its replicas.

use std::fmt;
use std::path::Path;

use prism_types::OwnDatabase;

use super::{InstanceSpec, KindSpec};
use crate::NamedVolume;
use crate::paths::is_within;

/// Marks a file whose name has no extension. A mount path cannot contain a colon.
const FILE_SUFFIX: &str = ":file";

/// The argument of `prismctl deploy --volume`. A name with an extension is a file, unless a slash
/// follows it. Any other name is a directory, unless `:file` follows it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VolumePath {
    /// The value of [`NamedVolume::at`].
    pub at: String,
    /// The value of [`NamedVolume::file`].
    pub file: bool,
}

fn has_extension(path: &str) -> bool {
    Path::new(path).extension().is_some()
}

impl VolumePath {
    /// Splits the argument. The decoder of workloads validates the path.
    pub fn parse(text: &str) -> Self {
        let (at, file) = match text.strip_suffix(FILE_SUFFIX) {
            Some(at) => (at, true),
            None if text.ends_with('/') => (text.trim_end_matches('/'), false),
            None => (text, has_extension(text)),
        };
        let at = at.to_owned();
        Self { at, file }
    }

    /// The volume that would keep a database. One on a directory with code would hide the code of every later image.
    pub fn for_database(database: &OwnDatabase, spec: &InstanceSpec) -> Option<Self> {
        let file = (database.kind.works_through_link()).then(|| database.path.clone());
        let forms = [(database.directory.clone(), false), (file, true)];
        let mut paths = forms
            .into_iter()
            .filter_map(|(at, file)| Some(Self { at: at?, file }));
        paths.find(|path| path.is_free_in(spec))
    }

    /// Whether a workload could mount a volume here in addition to the mounts of `spec`.
    pub fn is_free_in(&self, spec: &InstanceSpec) -> bool {
        let paths = spec.attached.paths.iter().map(|it| &it.at);
        let mut taken = paths.chain(spec.attached.volumes.iter().map(|it| &it.at));
        crate::decode::container_path(&self.at, &spec.kind).is_ok()
            && !taken.any(|at| is_within(at, &self.at) || is_within(&self.at, at))
    }
}

impl From<&NamedVolume> for VolumePath {
    fn from(volume: &NamedVolume) -> Self {
        Self {
            at: volume.at.clone(),
            file: volume.file,
        }
    }
}

impl fmt::Display for VolumePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = match (self.file, has_extension(&self.at)) {
            (true, false) => FILE_SUFFIX,
            (false, true) => "/",
            _ => "",
        };
        write!(f, "{}{suffix}", self.at)
    }
}

impl KindSpec {
    /// Whether Prism's engine runs this kind directly, on an overlay of its image.
    pub fn has_overlay_root(&self) -> bool {
        matches!(self, Self::Process(_) | Self::Container(_))
    }
}

impl InstanceSpec {
    /// Whether this runs the code of an app from `prismctl deploy`.
    pub fn runs_app_code(&self) -> bool {
        self.labels.contains_key(crate::APP_ORIGIN_LABEL) && self.service.stack.is_none()
    }

    /// Whether this runs an app's code on a writable root, where it may create a database.
    pub fn may_have_app_database(&self) -> bool {
        self.runs_app_code() && !self.options.read_only
    }

    /// The volumes that this spec adds to `old`, and that start with the files of an `old` replica.
    pub fn inheriting_volumes<'a>(
        &'a self,
        old: &'a Self,
    ) -> impl Iterator<Item = &'a NamedVolume> {
        let applies = [self, old]
            .iter()
            .all(|spec| spec.runs_app_code() && spec.kind.has_overlay_root());
        self.attached.volumes.iter().filter(move |new| {
            applies
                && new.is_managed()
                && new.read_only != Some(true)
                && old.attached.volumes.iter().all(|it| it.name != new.name)
        })
    }

    /// This spec with the volumes that took over its files in the later spec `left`. Without them,
    /// a rollback would start with the image's files. `None` if there are no such volumes.
    pub fn with_volumes_of(&self, left: &Self) -> Option<Self> {
        let inheriting = left.inheriting_volumes(self);
        let added = Vec::from_iter(inheriting.filter(|it| VolumePath::from(*it).is_free_in(self)));
        (!added.is_empty()).then(|| {
            let mut spec = self.clone();
            spec.attached.volumes.extend(added.into_iter().cloned());
            spec
        })
    }

    /// The paths at which a volume holds a single file.
    pub fn file_mounts(&self) -> impl Iterator<Item = &str> {
        let files = self.attached.volumes.iter().filter(|it| it.file);
        files.map(|it| it.at.as_str())
    }
}
