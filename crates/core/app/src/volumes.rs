//! Turns the paths in `volumes` into managed volumes.

use std::path::Path;

use prism_spec::{AppRelease, NamedVolume, SpecError, VolumePath, WorkloadSpec};
use prism_types::{Bytes, Name};
use serde_json::{Value, json};

use crate::invalid;

/// A request cannot say "no limit", so the parser gets this size, which [`lift_limits`] then removes.
const UNLIMITED: Bytes = Bytes(u64::MAX >> 2);

/// Existing data is found by this name, so it must not change. Its hash keeps similar paths apart.
fn volume_name(app: &Name, purpose: &str) -> Name {
    prism_stack::stack_name(&format!("{app}:{purpose}"))
}

/// The entry of a managed volume that the app owns.
pub(crate) fn managed(app: &Name, purpose: &str, at: &str) -> Value {
    json!({"name": volume_name(app, purpose), "at": at, "size": UNLIMITED, "keep": true})
}

/// Expands `PATH` and `{at: PATH}`, which must not cover the release's code. Other entries have their meaning in a workload file.
pub(crate) fn expand(app: &Name, entry: Value, release: &AppRelease) -> Result<Value, SpecError> {
    let is_managed = entry["name"].is_null() && entry["path"].is_null();
    let stated = entry["at"].as_str().map(VolumePath::parse);
    let short = entry
        .as_str()
        .map(VolumePath::parse)
        .filter(|it| !it.at.contains(':'));
    let Some(VolumePath { at: path, file }) = short.or(stated).filter(|_| is_managed) else {
        return Ok(entry);
    };
    if !path.starts_with('/') {
        let message =
            format!("expected an absolute path inside the app, such as /data, found {path:?}");
        return Err(invalid("volumes", message));
    }
    let parts = Vec::from_iter(path.split('/').filter(|it| !matches!(*it, "" | ".")));
    let at = format!("/{}", parts.join("/"));
    check_code_stays_visible(&at, release)?;
    let mut volume = managed(app, &at, &at);
    if file {
        volume["file"] = true.into();
    }
    let fields = entry.as_object().into_iter().flatten();
    for (key, value) in fields.filter(|(key, _)| *key != "at") {
        volume[key] = value.clone();
    }
    Ok(volume)
}

fn check_code_stays_visible(at: &str, release: &AppRelease) -> Result<(), SpecError> {
    let Some(code) = &release.code_directory else {
        return Ok(());
    };
    let is_hidden = |path: &&String| Path::new(code).join(path).starts_with(at);
    let message = if Path::new(code).starts_with(at) {
        format!(
            "a volume at {at} would hide the code of every later deploy; name a file or a directory inside it, such as {code}/data"
        )
    } else if let Some(path) = release.code_paths.iter().find(is_hidden) {
        format!(
            "a volume at {at} would hide every later version of the code in {path}; name the data's own file or directory, or add {path} to .dockerignore if it is not code"
        )
    } else {
        return Ok(());
    };
    Err(invalid("volumes", message))
}

pub(crate) fn lift_limits(spec: &mut WorkloadSpec) {
    let volumes = &mut std::sync::Arc::make_mut(&mut spec.instance)
        .attached
        .volumes;
    let is_unlimited = |it: &&mut NamedVolume| it.size == Some(UNLIMITED);
    for volume in volumes.iter_mut().filter(is_unlimited) {
        volume.size = Some(Bytes(0));
    }
}

/// The mount path of an entry in any of its forms.
pub fn mount_path(entry: &Value) -> Option<String> {
    Some(VolumePath::parse(entry.as_str().or(entry["at"].as_str())?).at)
}
