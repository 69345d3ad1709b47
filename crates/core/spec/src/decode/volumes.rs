//! Decodes `volumes` and validates mount paths.

use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::expand::TASK_DIR;
use crate::fields::{Field, fields, nested};
use crate::job::VolumeSpec;
use crate::paths::{clean, is_within};
use crate::{KindSpec, NamedVolume, limits};

pub(super) const FIELDS: &[Field] = fields! {
    /// Up to 32 host paths or named volumes to mount. The string form is `PATH[:AT][:ro]`. An object needs either `path` or `name`.
    "volumes" in [Job, Sweep, Sandbox, Workload, AgentProcess] {
        type: "list of strings or objects", default: "none",
        schema: short_list(json!({"type": ["string", "object"], "properties": {}}), limits::VOLUMES_MAX),
    }
    /// File or directory on the node, mounted without copying. It must be absolute in an API request; spec files also accept relative paths and `~/`.
    /// On a server, both the node and the token need `--allow host-paths`.
    "volumes.path" in [Job, Sweep, Sandbox, Workload, Agent] { type: "path", default: "none", schema: text() }
    /// A managed volume, or a directory offered with `prismd --volume`. The work is scheduled on a node that has it.
    "volumes.name" in [Job, Sweep, Sandbox, Workload, Agent] { type: "name", default: "none", schema: name() }
    /// Mount path, absolute or relative to `/work`. Mount paths cannot be nested or replace `/work` or system directories.
    "volumes.at" in [Job, Sweep, Sandbox, Workload, Agent] { type: "path", default: "`name`, or the last component of `path`", schema: text() }
    /// Mounts the volume read-only. Not enforced for unsandboxed processes.
    "volumes.read_only" in [Job, Sweep, Sandbox, Workload, Agent] { type: "boolean", default: "`false`, or as the node offers it", schema: boolean() }
    /// With `name`, creates a managed volume of this size, at least `1Mi`. It is deleted when its owner is removed, or when a job that is not a sweep completes.
    "volumes.size" in [Job, Sweep, Sandbox] { type: "size", default: "none", schema: string_or_number() }
    /// With `name`, creates a managed volume of this size, at least `1Mi`. Requires `keep: true`. All instances share the volume and run on its node.
    "volumes.size" in [Workload, Agent] { type: "size", default: "none", schema: string_or_number() }
    /// Keeps the managed volume until you run `prismctl volume rm`.
    "volumes.keep" in [Job, Sweep, Sandbox, Workload, Agent] { type: "boolean", default: "`false`", schema: boolean() }
    /// With `name`, `at` is a single file that the volume holds, together with its SQLite journals. Only for the kinds `process` and `container`.
    "volumes.file" in [Workload] { type: "boolean", default: "`false`", schema: boolean() }
    /// Must be `false`: only a workload can keep a single file in a volume.
    "volumes.file" in [Agent] { type: "boolean", default: "`false`", schema: boolean() }
    /// Gives each replica a persistent managed volume for every `VOLUME` of the image that no mount covers. The replica then stays on that node.
    "image_volumes" in [ImageWorkload] { type: "boolean", default: "`true`", schema: boolean() }
};

const EXPECTED_FORMS: &str =
    "a path such as data, PATH:AT or PATH:AT:ro, or a table of path or name, at and read_only";

/// Paths reserved for Prism's own mounts and the host's programs.
const RESERVED_PATHS: &[&str] = &["/dev", "/proc", "/run/prism", "/run/shm", "/sys", "/usr"];

/// Exceptions to the reserved paths, which hold an image's project and locally installed software.
const ALLOWED_USR_PREFIXES: &[&str] = &["/usr/src/", "/usr/local/"];

/// Only subpaths of these can be mounted, because tasks have their own account files and shared memory there.
const SUBPATHS_ONLY: &[&str] = &["/etc", "/run", "/var/run"];

/// Decodes `volumes` into path volumes and named volumes. `kind` is set for a workload.
pub(super) fn volumes(
    top: &Cursor<'_>,
    kind: Option<&KindSpec>,
) -> Result<(Vec<VolumeSpec>, Vec<NamedVolume>), SpecError> {
    let Some(list) = top.get("volumes") else {
        return Ok(Default::default());
    };
    let mut out: Vec<VolumeSpec> = Vec::new();
    let mut names = Vec::new();
    for item in list.items("a list of directories", limits::VOLUMES_MAX)? {
        let mut volume = volume(&item, kind)?;
        // If base names collide, as with `train/images` and `test/images`, mount each at its full relative path.
        let same_name = names.iter().position(|name| *name == volume.at);
        names.push(volume.at.clone());
        if let Some((first, at)) = same_name.zip(relative_mount_path(&volume)) {
            volume.at = at;
            if let Some(at) = relative_mount_path(&out[first]) {
                out[first].at = at;
            }
        }
        out.push(volume);
    }
    let items = list.items("a list of directories", limits::VOLUMES_MAX)?;
    for (n, (item, volume)) in items.zip(&out).enumerate() {
        if let Some(other) = out[..n]
            .iter()
            .find(|v| is_within(&v.at, &volume.at) || is_within(&volume.at, &v.at))
        {
            let message = format!(
                "the mount paths {} and {} overlap: mount one elsewhere, as in `{}:other`",
                volume.at, other.at, volume.path
            );
            return Err(item.error(message));
        }
    }
    let (mut by_path, mut by_name) = (Vec::new(), Vec::new());
    for (item, volume) in list
        .items("a list of directories", limits::VOLUMES_MAX)?
        .zip(out)
    {
        match item.get("name") {
            Some(_) => by_name.push(named(&item, volume.at)?),
            None => by_path.push(volume),
        }
    }
    Ok((by_path, by_name))
}

fn named(c: &Cursor<'_>, at: String) -> Result<NamedVolume, SpecError> {
    let size: Option<prism_types::Bytes> = c
        .get("size")
        .map(|c| c.parse("a size such as 10Gi"))
        .transpose()?;
    if size.is_some_and(|size| size.0 < 1 << 20) {
        return Err(c
            .require("size")?
            .error("expected at least 1Mi; a number without a unit is bytes"));
    }
    Ok(NamedVolume {
        name: c.require("name")?.name()?,
        at,
        read_only: c.get("read_only").map(|c| c.boolean()).transpose()?,
        size,
        keep: c.get("keep").map_or(Ok(false), |c| c.boolean())?,
        managed: None,
        subpath: None,
        no_copy: false,
        sync: None,
        file: c.get("file").map_or(Ok(false), |c| c.boolean())?,
    })
}

/// Returns a mount point that preserves the volume's relative path, if the volume is mounted at its base name.
fn relative_mount_path(volume: &VolumeSpec) -> Option<String> {
    let is_by_name = normalize_mount_path(base_name(&volume.path)).is_ok_and(|at| at == volume.at);
    let is_relative = !volume.path.starts_with(['/', '~']);
    normalize_mount_path(&volume.path)
        .ok()
        .filter(|_| is_by_name && is_relative)
}

fn volume(c: &Cursor<'_>, kind: Option<&KindSpec>) -> Result<VolumeSpec, SpecError> {
    let allow_usr = kind.is_some_and(KindSpec::has_own_usr);
    let allow_file = kind.is_some_and(KindSpec::has_overlay_root);
    let is_named = c.get("name").is_some();
    let (path, at, read_only) = if let Some(text) = c.as_text() {
        let (text, read_only) = match text.strip_suffix(":ro") {
            Some(rest) => (rest, true),
            None => (text.strip_suffix(":rw").unwrap_or(text), false),
        };
        match text.rsplit_once(':') {
            Some((path, at)) => (path, Some(at), read_only),
            None => (text, None, read_only),
        }
    } else {
        let (source, refused): (_, &[&str]) = match is_named {
            true if allow_file => ("name", &["path"]),
            true => ("name", &["path", "file"]),
            false => ("path", &["size", "keep", "file"]),
        };
        let mut accepted = nested("volumes").to_vec();
        accepted.retain(|name| !refused.contains(name));
        c.check_fields(EXPECTED_FORMS, &accepted)?;
        let at = c.get("at");
        let at = at.as_ref().map(|at| at.text("a path", limits::PATH_MAX));
        let read_only = c.get("read_only").map(|c| c.boolean()).transpose()?;
        let path = c.require(source)?.text("a path", limits::PATH_MAX)?;
        (path, at.transpose()?, read_only.unwrap_or(false))
    };
    if path.is_empty() || path.len() > limits::PATH_MAX || path.contains('\0') {
        return Err(c.error(format!(
            "{} is not a valid path: expected {EXPECTED_FORMS}",
            quoted(path)
        )));
    }
    if c.request && !is_named && !path.starts_with('/') {
        return Err(c.error(format!(
            "{} is not absolute: the server does not know your working directory",
            quoted(path)
        )));
    }
    Ok(VolumeSpec {
        path: path.to_owned(),
        at: mount_path(at.unwrap_or_else(|| base_name(path)), allow_usr)
            .map_err(|why| c.error(why))?,
        read_only,
    })
}

/// Returns the last path component, which is the default mount point.
fn base_name(path: &str) -> &str {
    let path = path.trim_end_matches('/');
    path.rsplit('/').next().unwrap_or(path)
}

/// Validates a mount path and returns its normalised absolute form.
pub fn normalize_mount_path(at: &str) -> Result<String, String> {
    mount_path(at, false)
}

/// The mount point of a tmpfs or of a stack's mount. Docker has no paths that Prism reserves.
pub(crate) fn container_path(at: &str, kind: &KindSpec) -> Result<String, String> {
    let relative = at.starts_with('/').then_some(at.trim_start_matches('/'));
    let Some(Ok(relative)) = relative.map(clean) else {
        return Err(format!(
            "cannot mount at {}: expected an absolute path such as /data",
            quoted(at)
        ));
    };
    let at = format!("/{relative}");
    match kind {
        KindSpec::Docker(_) => Ok(at),
        _ if at == TASK_DIR && kind.has_own_usr() => Ok(at),
        _ => mount_path(&at, kind.has_own_usr()),
    }
}

/// Validates and normalises a mount path. `allow_usr` is for service images, which keep data in
/// paths such as `/usr/share/nginx/html`.
fn mount_path(at: &str, allow_usr: bool) -> Result<String, String> {
    if let Some(rest) = at.strip_prefix("~/") {
        return Err(format!(
            "expected an absolute path: /work/{rest} in a job, /root/{rest} in a sandbox"
        ));
    }
    let absolute = match at.starts_with('/') {
        true => at.to_owned(),
        false => format!("{TASK_DIR}/{at}"),
    };
    let parts: Vec<&str> = absolute
        .split('/')
        .filter(|part| !part.is_empty() && *part != ".")
        .collect();
    let normalized = format!("/{}", parts.join("/"));
    let bad = parts.iter().any(|part| *part == ".." || part.len() > 255)
        || at.chars().any(|c| c.is_control() || c == ':')
        || at.len() > limits::PATH_MAX;
    if normalized == TASK_DIR {
        return Err(format!(
            "cannot mount over {TASK_DIR}, the task's working directory: use a subdirectory, as in `.:project`, and start the command with `cd project`"
        ));
    }
    if bad || parts.is_empty() {
        return Err(format!(
            "cannot mount a volume at {}: expected a path such as data or /data in `at`",
            quoted(at)
        ));
    }
    if SUBPATHS_ONLY.contains(&normalized.as_str()) {
        return Err(format!(
            "tasks have their own {normalized}: mount only the part they need, such as {normalized}/NAME"
        ));
    }
    if allow_usr && normalized.starts_with("/usr/") {
        return Ok(normalized);
    }
    let reserved = RESERVED_PATHS
        .iter()
        .find(|reserved| is_within(&normalized, reserved));
    match reserved.filter(|_| {
        !ALLOWED_USR_PREFIXES
            .iter()
            .any(|prefix| normalized.starts_with(prefix))
    }) {
        Some(&"/dev") => Err(format!(
            "{normalized} is in /dev, which cannot be mounted: request devices with `resources: {{gpu}}` or `devices`, or use `isolation: none`"
        )),
        Some(reserved) => Err(format!(
            "{normalized} is in {reserved}, which is reserved inside the sandbox"
        )),
        None => Ok(normalized),
    }
}
