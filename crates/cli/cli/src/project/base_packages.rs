//! Finds the packages of a venv's base interpreter that a job cannot import, and need not upload.
//!
//! A wrong guess would break an import, so any sign of another way to them keeps them.

use std::fs;
use std::path::{Path, PathBuf};

use ignore::WalkBuilder;
use prism_spec::Submission;

use super::{environment, packages};

/// Larger files are not start-up code or job scripts.
const TEXT_BYTES_MAX: u64 = 1 << 20;
/// The names with which start-up code finds the base interpreter.
const BASE_ATTRIBUTES: [&str; 4] = [
    "base_prefix",
    "base_exec_prefix",
    "real_prefix",
    "_base_executable",
];

/// Whether a venv imports the packages of its base interpreter, by the rules of Python's `site`.
pub(super) fn are_included_by(venv: &Path) -> bool {
    let mut files = ["bin/pyvenv.cfg", "pyvenv.cfg"].into_iter();
    let settings = files.find_map(|name| fs::read(venv.join(name)).ok());
    settings.is_none_or(|bytes| includes_base(&String::from_utf8_lossy(&bytes)))
}

/// Case and spaces do not matter, the last line wins, and the default is to include them.
fn includes_base(settings: &str) -> bool {
    let pairs = settings
        .rsplit(['\n', '\r'])
        .filter_map(|it| it.split_once('='));
    pairs
        .map(|(key, value)| (key.trim(), value.trim()))
        .find(|(key, _)| key.eq_ignore_ascii_case("include-system-site-packages"))
        .is_none_or(|(_, value)| value.eq_ignore_ascii_case("true"))
}

/// Returns the `site-packages` directories that the job's venv hides, under `local.environments`.
pub(super) fn hidden(submission: &Submission) -> Vec<PathBuf> {
    let local = &submission.local;
    let Some((_, venv)) = local.search_paths.iter().find(|it| it.0 == "VIRTUAL_ENV") else {
        return Vec::new();
    };
    let scripts = submission.blobs.values();
    let scripts = scripts.filter(|blob| blob.len() as u64 <= TEXT_BYTES_MAX);
    let search_path = submission.spec.env.get("PYTHONPATH");
    let search_path = search_path.map(|value| format!("PYTHONPATH={value}"));
    let texts = crate::lints::command_and_env_texts(&submission.spec)
        .chain(&search_path)
        .map(String::as_str)
        .chain(scripts.filter_map(|blob| str::from_utf8(blob).ok()));
    let mut links = Vec::new();
    for (root, manifest) in &local.uploads {
        let entries = manifest.entries.iter().filter(|it| it.link.is_some());
        links.extend(entries.map(|entry| Path::new(root).join(&entry.path)));
    }
    let uploaded = Vec::from_iter(local.environments.iter().map(PathBuf::from));
    hidden_from(Path::new(venv), &uploaded, &Vec::from_iter(texts), &links)
}

/// `texts` are the job's commands, variables and scripts, and `links` the symlinks among its files.
fn hidden_from(
    venv: &Path,
    uploaded: &[PathBuf],
    texts: &[&str],
    links: &[PathBuf],
) -> Vec<PathBuf> {
    let installations = environment::installations(venv).into_iter();
    let installations = Vec::from_iter(installations.flat_map(fs::canonicalize));
    let is_base = |dir: &&PathBuf| {
        let real = dir.canonicalize();
        real.is_ok_and(|real| real != venv && installations.contains(&real))
    };
    let (bases, others): (Vec<_>, Vec<_>) = uploaded.iter().partition(is_base);
    let sites = Vec::from_iter(bases.iter().flat_map(|it| packages::site_packages(it)));
    if sites.is_empty() {
        return sites;
    }
    let base = BaseInterpreter {
        names: Vec::from_iter(bases.iter().map(|dir| dir.display().to_string())),
        venv: venv.display().to_string(),
        sites: Vec::from_iter(sites.iter().flat_map(fs::canonicalize)),
    };
    // pyenv-virtualenv puts a venv inside its base, so it may not be among the uploads.
    let mut roots = Vec::from_iter(others.into_iter().map(PathBuf::as_path));
    roots.extend((!roots.contains(&venv)).then_some(venv));
    // The standard library's directory can hold start-up code too.
    let mut start_up = sites.iter().map(|it| it.with_file_name("sitecustomize.py"));
    let is_reachable = texts.iter().any(|text| base.is_used_by(text, &sites))
        || links.iter().any(|link| base.is_target_of(link))
        || start_up.any(|file| base.is_added_by(&file))
        || roots.iter().any(|root| base.is_reachable_from(root));
    if is_reachable { Vec::new() } else { sites }
}

struct BaseInterpreter {
    /// The paths of its directory.
    names: Vec<String>,
    venv: String,
    /// Its `site-packages` directories, without symlinks.
    sites: Vec<PathBuf>,
}

impl BaseInterpreter {
    fn is_named_in(&self, text: &str) -> bool {
        // The venv's path may start with that of the base.
        let mut parts = text.split(&self.venv);
        let has_name = |part: &str| self.names.iter().any(|name| part.contains(name));
        match self.names.iter().any(|name| self.venv.starts_with(name)) {
            true => parts.any(has_name),
            false => has_name(text),
        }
    }

    /// Whether a job's text names the base. A path inside `sites` counts only in a search path.
    fn is_used_by(&self, text: &str, sites: &[PathBuf]) -> bool {
        if text.contains("PYTHONPATH") || text.contains("sys.path") {
            return self.is_named_in(text);
        }
        let without =
            |text: String, site: &PathBuf| text.replace(&format!("{}/", site.display()), "");
        self.is_named_in(&sites.iter().fold(text.to_owned(), without))
    }

    /// Whether `path` is in the packages or above them, before or after its last link is followed.
    fn leads_here(&self, path: &Path) -> bool {
        let unfollowed = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
        let mut places = path.canonicalize().into_iter().chain(unfollowed());
        places.any(|it| {
            self.sites
                .iter()
                .any(|site| it.starts_with(site) || site.starts_with(&it))
        })
    }

    fn is_target_of(&self, link: &Path) -> bool {
        fs::read_link(link).is_ok_and(|target| self.leads_here(&link.with_file_name(target)))
            || link.canonicalize().is_ok_and(|real| self.has_script(&real))
    }

    /// Whether `path` is a script in the base's `bin`, which runs with the base's packages.
    fn has_script(&self, path: &Path) -> bool {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let mut bases = self.sites.iter().filter_map(|site| site.ancestors().nth(3));
        !name.starts_with("python")
            && !name.starts_with("pypy")
            && bases.any(|base| path.starts_with(base.join("bin")))
    }

    /// Whether a path file or start-up module may put the packages on `sys.path`.
    fn is_added_by(&self, file: &Path) -> bool {
        if !file
            .metadata()
            .is_ok_and(|it| it.is_file() && it.len() <= TEXT_BYTES_MAX)
        {
            return false;
        }
        let bytes = fs::read(file).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let is_path = |line: &&str| !line.is_empty() && !line.starts_with('#');
        // Code names a path in quotes.
        let mut paths = text.split(['\n', '\'', '"']).map(str::trim).filter(is_path);
        let is_inside = |path: &str| {
            let real = file
                .with_file_name(path.trim_start_matches('\u{feff}'))
                .canonicalize();
            real.is_ok_and(|real| self.sites.iter().any(|site| real.starts_with(site)))
        };
        self.is_named_in(&text)
            || BASE_ATTRIBUTES.iter().any(|name| text.contains(name))
            || paths.any(is_inside)
    }

    fn is_reachable_from(&self, root: &Path) -> bool {
        if root.join("pyvenv.cfg").exists() && are_included_by(root) {
            return true;
        }
        let mut entries = WalkBuilder::new(root).standard_filters(false).build();
        entries.any(|entry| {
            // The upload reports the error.
            let Ok(entry) = entry else { return true };
            let path = entry.path();
            entry.path_is_symlink() && self.is_target_of(path)
                || is_start_up_file(path) && self.is_added_by(path)
        })
    }
}

fn is_start_up_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_in_site = path
        .parent()
        .is_some_and(|it| it.ends_with("site-packages"));
    name == "sitecustomize.py"
        || is_in_site && (name.ends_with(".pth") || name.starts_with("__editable__"))
}

#[cfg(test)]
mod tests;
