//! Resolves the host paths of volumes as users write them into absolute paths for the server.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Component, Path, PathBuf};

use prism_spec::{IsolationSpec, JobSpec, Submission, TASK_DIR, VolumeSpec, limits};

use crate::output::text::quoted;

/// Makes their paths absolute; those in a file begin at its `directory`.
///
/// # Errors
/// When there is nothing at a relative one.
pub fn locate(submission: &mut Submission, directory: &Path) -> Result<(), String> {
    let by_link = match submission.spec.isolation {
        IsolationSpec::Sandbox | IsolationSpec::MicroVm => again_by_link(submission, directory),
        IsolationSpec::None => Vec::new(),
    };
    let spec = &mut submission.spec;
    for again in again_in_place(&spec.volumes, directory) {
        // Its name alone is not to hide what was sent under that name.
        let hides = |first: &VolumeSpec| first.path == again.path && covered(spec, first).is_some();
        match spec.volumes.iter().position(hides) {
            Some(first) => spec.volumes[first] = again,
            None => spec.volumes.push(again),
        }
    }
    let mut links = BTreeMap::new();
    for (n, volume) in spec.volumes.iter_mut().enumerate() {
        let found = find(volume, directory);
        let found = found.map_err(|why| format!("volumes[{n}]: {}: {why}", volume.path))?;
        let typed = std::mem::replace(&mut volume.path, found);
        let path = directory.join(with_home(typed.trim_end_matches('/')));
        if path.is_symlink() && path != Path::new(&volume.path) {
            links.insert(typed, volume.path.clone());
        }
    }
    for again in by_link {
        let is_there = spec.volumes.iter().any(|other| {
            Path::new(&again.at).starts_with(&other.at)
                || Path::new(&other.at).starts_with(&again.at)
        });
        if !is_there && spec.volumes.len() < limits::VOLUMES_MAX {
            spec.volumes.push(again);
        }
    }
    // Such as `latest`, which a job before this one may move.
    for (link, real) in links {
        let _nobody_reads_it = writeln!(
            crate::stdio::stderr(),
            "the volume {link} is a link; using its current target {real}"
        );
    }
    Ok(())
}

/// Volumes such as `results/one`, which tasks see as `one`, once more at that path: programs name it as they do by hand, and what they wrote
/// there would be lost.
fn again_in_place(volumes: &[VolumeSpec], directory: &Path) -> Vec<VolumeSpec> {
    let tops = [std::path::absolute(directory), directory.canonicalize()];
    let again = |volume: &VolumeSpec| {
        let path = with_home(&volume.path);
        let mut tops = tops.iter().flatten();
        let path = tops
            .find_map(|top| path.strip_prefix(top).ok())
            .unwrap_or(&path);
        let parts = path.components().filter(|part| *part != Component::CurDir);
        let mut at = PathBuf::from(TASK_DIR);
        for part in parts {
            let Component::Normal(name) = part else {
                return None;
            };
            at.push(name);
        }
        let is_by_name = Path::new(&volume.at) == Path::new(TASK_DIR).join(at.file_name()?);
        let is_met =
            |other: &VolumeSpec| at.starts_with(&other.at) || Path::new(&other.at).starts_with(&at);
        let is_wanted = is_by_name && !volumes.iter().any(is_met);
        let at = at.into_os_string().into_string().ok()?;
        (is_wanted && !at.contains(':')).then(|| VolumeSpec {
            at,
            ..volume.clone()
        })
    };
    let mut more: Vec<VolumeSpec> = volumes.iter().filter_map(again).collect();
    // What lies in another of them is there already.
    let places: Vec<PathBuf> = more.iter().map(|volume| (&volume.at).into()).collect();
    more.retain(|volume| {
        let at = Path::new(&volume.at);
        !places
            .iter()
            .any(|above| at != above && at.starts_with(above))
    });
    more.truncate(limits::VOLUMES_MAX.saturating_sub(volumes.len()));
    more
}

/// Volumes once more at a path that leads to them through a link, as `$PWD/out` may. Only where the job names that link: any other need not differ by how its folder was reached.
fn again_by_link(submission: &Submission, directory: &Path) -> Vec<VolumeSpec> {
    let is_here = |pwd: &PathBuf| pwd.canonicalize().ok() == std::env::current_dir().ok();
    let pwd = std::env::var_os("PWD").map(PathBuf::from).filter(is_here);
    let top = pwd.unwrap_or_default().join(directory);
    let is_named = |link: &str| {
        let mut scripts = submission
            .blobs
            .values()
            .filter_map(|blob| str::from_utf8(blob).ok());
        serde_json::json!([submission.spec.work, submission.spec.env])
            .to_string()
            .contains(link)
            || scripts.any(|text| text.contains(link))
    };
    let again = |volume: &VolumeSpec| {
        let typed: PathBuf = top.join(with_home(&volume.path)).components().collect();
        let link = typed.ancestors().filter(|at| at.is_symlink()).last()?;
        let is_free = typed.is_absolute()
            && !typed.starts_with(TASK_DIR)
            && !crate::symlinks::is_of_system(&typed);
        let at = typed
            .to_str()
            .filter(|at| !at.contains(':') && !at.contains("/.."))?;
        let is_wanted = is_free
            && Path::new(&volume.at).starts_with(TASK_DIR)
            && (volume.path.starts_with('/') || is_named(link.to_str()?));
        let path = find(volume, directory).ok()?;
        is_wanted.then(|| VolumeSpec {
            path,
            at: at.to_owned(),
            ..volume.clone()
        })
    };
    submission.spec.volumes.iter().filter_map(again).collect()
}

/// A file that is sent, in whose place tasks see a volume.
fn covered<'a>(spec: &'a JobSpec, volume: &VolumeSpec) -> Option<&'a str> {
    let is_it = |path: &&str| Path::new(TASK_DIR).join(path).starts_with(&volume.at);
    spec.files.iter().map(|file| &*file.path).find(is_it)
}

/// What tasks will not find or write as they do by hand; of volumes that were located.
pub fn doubts(spec: &JobSpec) -> Vec<String> {
    let hidden = |volume: &VolumeSpec| {
        let file = covered(spec, volume)?;
        let within = Path::new(TASK_DIR).join(file);
        let within = within.strip_prefix(&volume.at).ok()?.to_owned();
        let is_there =
            within.as_os_str().is_empty() || Path::new(&volume.path).join(within).exists();
        (!is_there).then(|| {
            format!(
                "{file} is hidden by the volume {}; choose another mount point, as in PATH:other",
                volume.path
            )
        })
    };
    let closed = |volume: &VolumeSpec| {
        let is_above = |other: &&VolumeSpec| {
            other.read_only && Path::new(&volume.path).starts_with(&other.path)
        };
        let above = spec
            .volumes
            .iter()
            .find(is_above)
            .filter(|_| !volume.read_only)?;
        Some(format!(
            "{} is read-only through {}; tasks write to it as {}",
            volume.path, above.at, volume.at
        ))
    };
    let database = |VolumeSpec { path, .. }: &VolumeSpec| {
        let has_log = Path::new(&format!("{path}-wal")).exists() && spec.isolation.is_isolated();
        has_log.then(|| format!("SQLite keeps the newest rows of {path} in separate files: mount its directory instead"))
    };
    let volumes = spec.volumes.iter();
    volumes
        .flat_map(|volume| [hidden(volume), closed(volume), database(volume)])
        .flatten()
        .collect()
}

pub fn with_home(path: &str) -> PathBuf {
    match (path.strip_prefix("~/"), std::env::home_dir()) {
        (Some(rest), Some(home)) => home.join(rest),
        _ => PathBuf::from(path),
    }
}

pub fn find(volume: &VolumeSpec, directory: &Path) -> Result<String, String> {
    let real = directory.join(with_home(&volume.path)).canonicalize();
    // It may be one that only the nodes have.
    if real.is_err() && volume.path.starts_with('/') {
        return Ok(volume.path.clone());
    }
    // Tasks know it by this name, wherever its links lead.
    if Path::new(&volume.path) == Path::new(&volume.at) {
        return Ok(volume.at.clone());
    }
    let real = real.map_err(|e| match e.kind() {
        std::io::ErrorKind::NotFound if goes_on_with_colon(&directory.join(with_home(&volume.path))) => {
            format!("{e}; the last `:` starts the mount point, so add one if the path contains a colon: 'PATH:data'")
        }
        std::io::ErrorKind::NotFound if !volume.read_only => format!("{e}; create the directory first, or for a named volume use `volumes: [{{name: NAME, at: PATH}}]` in a file"),
        _ => e.to_string(),
    })?;
    let text = lasting(&real).into_os_string().into_string();
    text.map_err(|name| format!("the name {} is not UTF-8", name.display()))
}

/// Whether something is there whose name is this one, a colon and more.
fn goes_on_with_colon(path: &Path) -> bool {
    let begin = format!("{}:", path.file_name().unwrap_or_default().display());
    let mut beside = path
        .parent()
        .into_iter()
        .flat_map(std::fs::read_dir)
        .flatten()
        .flatten();
    beside.any(|entry| entry.file_name().to_string_lossy().starts_with(&begin))
}

/// The link by which Kubernetes names the present files of a ConfigMap or secret.
const KUBELETS_LINK: &str = "..data";

/// Whether it is a folder in which Kubernetes keeps such files until they change. Links beside it lead to them.
pub fn is_kubelets(folder: &Path) -> bool {
    let name = folder.file_name().and_then(|name| name.to_str());
    name.is_some_and(|name| name.starts_with(".."))
        && folder.with_file_name(KUBELETS_LINK).is_symlink()
}

/// The same path by a name that holds after such a change.
fn lasting(real: &Path) -> PathBuf {
    let mut path = PathBuf::new();
    for part in real {
        path.push(part);
        if is_kubelets(&path) {
            path.set_file_name(KUBELETS_LINK);
        }
    }
    path
}

/// The volume that a path without links lies in, and the rest of that path.
fn showing<'a>(spec: &'a JobSpec, real: &'a Path) -> Option<(&'a VolumeSpec, &'a Path)> {
    spec.volumes.iter().find_map(|volume| {
        let top = Path::new(&volume.path).canonicalize().ok()?;
        Some((volume, real.strip_prefix(top).ok()?))
    })
}

/// How a volume is written that tasks find by the same relative path.
pub fn in_place(folder: &str) -> String {
    match folder.contains('/') {
        true => format!("{folder}:{folder}"),
        false => folder.to_owned(),
    }
}

/// Refuses volumes that this machine lacks, for a job that is to run on it.
///
/// # Errors
/// The first that is missing.
pub fn are_here(spec: &JobSpec) -> Result<(), String> {
    spec.volumes.iter().enumerate().try_for_each(|(n, volume)| {
        let found = std::fs::metadata(&volume.path).map(drop);
        found.map_err(|why| format!("volumes[{n}]: {}: {why}", volume.path))
    })
}

/// Whether a job shows its tasks the folder that a file lies in.
pub fn shows(spec: &JobSpec, file: &Path) -> bool {
    let folder = file.parent().filter(|f| !f.as_os_str().is_empty());
    let real = folder.unwrap_or(Path::new(".")).canonicalize();
    let name = file.file_name().unwrap_or_default();
    real.is_ok_and(|real| showing(spec, &real.join(name)).is_some())
}

/// Why tasks do not find `path` of this folder under that name, though it is in a folder that they are shown.
pub fn missed(spec: &JobSpec, folder: &Path, path: &str) -> Option<String> {
    let mut real = folder.canonicalize().ok()?;
    for part in Path::new(path) {
        real.push(part);
        let next = real.canonicalize().ok()?;
        let leads = std::fs::read_link(&real).ok();
        if let Some(to) = leads.filter(|_| showing(spec, &real).is_some()) {
            let link = format!("{} is a link to {}", real.display(), to.display());
            if showing(spec, &next).is_none() {
                // Its neighbours are most likely linked to as well.
                let folder = next
                    .parent()
                    .filter(|up| next.is_file() && up.parent().is_some());
                let folder = folder.unwrap_or(&next).display();
                let volume = quoted(&format!("{folder}:{folder}:ro"));
                let more = if to.is_absolute() {
                    ""
                } else {
                    ", and refer to the link by its absolute path"
                };
                return Some(format!(
                    "{link}, which is outside all volumes: add the target to `volumes`, or use --volume {volume}{more}"
                ));
            }
            if to.is_absolute() {
                return Some(format!(
                    "{link}, which tasks see at a different path: make it a relative link, or mount the directory at its own path"
                ));
            }
        }
        real = next;
    }
    let seen = match showing(spec, &real)? {
        (volume, whole) if whole.as_os_str().is_empty() => PathBuf::from(&volume.at),
        (volume, within) => Path::new(&volume.at).join(within),
    };
    (seen != Path::new(TASK_DIR).join(path))
        .then(|| format!("tasks see {path} as {}", seen.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_a_config_map_keeps_its_name_when_it_changes() {
        let dir = tempfile::tempdir().unwrap();
        let top = dir.path().canonicalize().unwrap();
        std::fs::create_dir(top.join("..2026_1")).unwrap();
        std::fs::write(top.join("..2026_1/a"), "").unwrap();
        std::os::unix::fs::symlink("..2026_1", top.join("..data")).unwrap();
        std::os::unix::fs::symlink("..data/a", top.join("a")).unwrap();
        let own = top.join("a").display().to_string();
        let found = |at: &str| {
            let volume = VolumeSpec {
                path: own.clone(),
                at: at.to_owned(),
                read_only: true,
            };
            PathBuf::from(find(&volume, &top).unwrap())
        };
        assert_eq!(found("/work/a"), top.join("..data/a"));
        assert_eq!(found(&own), top.join("a"));
    }

    #[test]
    fn what_tasks_see_under_another_name_is_told() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        std::fs::create_dir_all(at("data/day")).unwrap();
        std::fs::write(at("data/day/n.csv"), "").unwrap();
        std::os::unix::fs::symlink(at("data/day"), at("data/today")).unwrap();
        let text = b"job: a\ncommand: [x]\nvolumes: ['data:/d']\n";
        let document = prism_spec::parse_file("a.yaml", text).unwrap();
        let mut job = document.resolve(Default::default()).unwrap();
        locate(&mut job, dir.path()).unwrap();
        let told = |path: &str| missed(&job.spec, dir.path(), path).unwrap_or_default();
        assert!(told("data/day/n.csv").ends_with("as /d/day/n.csv"));
        assert!(told("data/today/n.csv").contains("relative link"));
        std::fs::create_dir(at("far")).unwrap();
        std::os::unix::fs::symlink(at("far"), at("data/far")).unwrap();
        assert!(told("data/far").ends_with("/far:ro"));
        assert!(shows(&job.spec, &at("data/day/n.csv")) && !shows(&job.spec, &at("n.csv")));
    }
}
