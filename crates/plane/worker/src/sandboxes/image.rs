//! Pins a sandbox's image as `name@digest`. The sandbox's files are changes on top of that exact
//! image, and the name may be reassigned.

use prism_runtime::RuntimeError;
use prism_spec::{ImageRef, SandboxSpec};

use crate::session::Shared;

/// The spec of a new sandbox, with the very image that it begins on: that of its snapshot, unless it asks for another.
pub(crate) fn pinned(shared: &Shared, spec: &SandboxSpec) -> Result<SandboxSpec, RuntimeError> {
    let mut spec = spec.clone();
    if let ImageRef::Named(name) = &exact(shared, &spec) {
        let found = shared.files.image(name)?;
        let name = name.split('@').next().unwrap_or(name);
        spec.image = ImageRef::Named(format!("{name}@{}", found.digest));
    }
    Ok(spec)
}

/// That image by its name.
pub(crate) fn exact(shared: &Shared, spec: &SandboxSpec) -> ImageRef {
    let of_snapshot = spec
        .snapshot
        .as_ref()
        .and_then(|id| crate::service::snapshot_image(&shared.config.data_dir, id));
    of_snapshot
        .filter(|image| unpinned(image) == unpinned(&spec.image))
        .unwrap_or_else(|| spec.image.clone())
}

/// As people and the control plane name it.
pub(crate) fn unpinned(image: &ImageRef) -> ImageRef {
    match image {
        ImageRef::Named(name) => ImageRef::Named(name.split('@').next().unwrap_or(name).to_owned()),
        ImageRef::Host => ImageRef::Host,
    }
}
