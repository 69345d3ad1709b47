//! Hints for files that a task could not find because they exist locally but were not uploaded.

use std::path::{Path, PathBuf};

use prism_diagnostics::advice::names::{file_names, missing_file_lines, missing_modules};
use prism_spec::{JobSpec, TASK_DIR, Work};

use crate::output::text::quoted;
use crate::script_file::relative_to_cwd;
use crate::volumes;

/// File extensions that languages append to the name of a module.
const MODULE_EXTENSIONS: &[&str] = &["", ".py", ".js", ".rb", ".R"];

/// Where a job was submitted from, if known.
#[derive(Clone, Debug)]
pub struct Origin {
    /// The directory that the job's file paths are relative to.
    dir: PathBuf,
    /// Whether the job was defined in a file rather than by flags. `None` if unknown.
    has_job_file: Option<bool>,
}

/// Returns the virtual environment under `root` that contains `path`. Uploading a single file of it would not help.
pub fn enclosing_venv<'a>(root: &Path, path: &'a str) -> Option<&'a str> {
    let mut above = Path::new(path).ancestors().filter_map(Path::to_str);
    above.find(|ancestor| !ancestor.is_empty() && root.join(ancestor).join("pyvenv.cfg").is_file())
}

impl Origin {
    /// The origin of a job submitted earlier, assumed to be the current directory.
    pub fn unknown() -> Self {
        Self {
            dir: PathBuf::from("."),
            has_job_file: None,
        }
    }

    /// Whether the job came from a job file rather than a script or command. True if unknown.
    pub fn is_job_file(&self) -> bool {
        self.has_job_file != Some(false)
    }

    /// The origin of a job file if `is_job` is set, otherwise of a script or command.
    pub fn new(file: Option<&Path>, is_job: bool) -> Self {
        let parent = file.filter(|file| is_job || relative_to_cwd(file).is_none());
        let parent = parent.and_then(Path::parent);
        let dir = parent.filter(|parent| !parent.as_os_str().is_empty());
        Self {
            dir: dir.unwrap_or(Path::new(".")).to_owned(),
            has_job_file: Some(is_job),
        }
    }

    /// Explains how to provide a missing file that exists locally but was not uploaded.
    pub fn hint(&self, spec: &JobSpec, message: &str) -> Option<String> {
        missing_file_lines(message).find_map(|line| self.hint_for_line(spec, line))
    }

    fn hint_for_line(&self, spec: &JobSpec, message: &str) -> Option<String> {
        let scripts = script_dirs(spec);
        let wanted = missing_names(message);
        let mut candidates = wanted.iter().flat_map(|name| {
            let beside = scripts.iter().map(move |dir| (dir.as_str(), name));
            // Modules are resolved next to the script. Other names are tried in the working directory first.
            let first = (!name.is_module).then_some(("", name));
            first.into_iter().chain(beside)
        });
        let found = candidates.find_map(|(dir, name)| {
            let path = self.find_local(dir, &name.text)?;
            let is_within = |uploaded: &str| {
                uploaded
                    .strip_prefix(&path)
                    .is_some_and(|r| r.starts_with('/'))
            };
            let is_uploaded = spec
                .files
                .iter()
                .any(|f| f.path == path || is_within(&f.path));
            (!is_uploaded && !self.is_in_project(spec, &path)).then_some((dir, name, path))
        });
        let Some((beside, name, path)) = found else {
            return self.directory_hint(spec, &wanted);
        };
        if let Some(why) = volumes::explain_missing_path(spec, &self.dir, &path) {
            return Some(why);
        }
        if volumes::is_mounted(spec, &self.dir.join(&path)) {
            return None;
        }
        if let Some(dir) = enclosing_venv(&self.dir, &path) {
            return Some(format!(
                "{dir} is a local Python environment that tasks cannot access: use `python: {dir}` (--python), or {}",
                self.volume(dir)
            ));
        }
        if spec.has_project() {
            return Some(format!(
                "{path} exists locally, but project uploads skip `outputs`, downloaded outputs and paths in .gitignore or .prismignore: list it in `files`, or use {}",
                self.volume(&path)
            ));
        }
        Some(self.upload_hint(spec, beside, name, path))
    }

    fn is_in_project(&self, spec: &JobSpec, path: &str) -> bool {
        let is_output = spec
            .project
            .outputs
            .paths
            .iter()
            .any(|above| path.starts_with(&format!("{above}/")));
        spec.has_project() && !is_output && crate::project::scan::includes(&self.dir, path)
    }

    fn upload_hint(
        &self,
        spec: &JobSpec,
        script_dir: &str,
        name: &MissingName,
        path: String,
    ) -> String {
        // A file next to the script has the expected relative path only if the job is submitted from there.
        let (submit_dir, path) = match script_dir.is_empty() || name.is_module {
            true => (self.dir.clone(), path),
            false => (
                self.dir.join(script_dir),
                path[script_dir.len() + 1..].to_owned(),
            ),
        };
        let in_file = format!("list it in the job file: files: [{path}]");
        let flag = match self.has_job_file != Some(true) && submit_dir != Path::new(".") {
            true => format!(
                "go to {} and add --file {}",
                quoted(&submit_dir.to_string_lossy()),
                quoted(&path)
            ),
            false => format!("add --file {}", quoted(&path)),
        };
        let fix = match self.has_job_file {
            Some(true) => in_file,
            Some(false) => flag,
            None => format!("{flag}, or {in_file}"),
        };
        // The message does not show whether the task tried to read or write.
        let dir = Path::new(&path).parent().and_then(Path::to_str);
        let dir = dir.filter(|dir| !dir.is_empty() && !name.is_module);
        let write_hint = dir.map_or(String::new(), |dir| {
            format!("; to let tasks write there: {}", self.volume(dir))
        });
        let map_dir = dir.filter(|_| matches!(spec.work, Work::Map { .. }));
        let map_hint = map_dir.map_or(String::new(), |dir| {
            format!("; to cover every item, include all of {dir}")
        });
        format!("{path} exists locally but was not uploaded; {fix}{map_hint}{write_hint}")
    }

    /// Returns the flag or field that mounts a directory as a volume.
    fn volume(&self, dir: &str) -> String {
        let volume = volumes::same_path_mount(dir);
        match self.has_job_file {
            Some(true) => format!("volumes: [{volume}]"),
            _ => format!("--volume {}", quoted(&volume)),
        }
    }

    /// Returns a hint if only the missing file's directory exists locally. The task may have been creating the file.
    fn directory_hint(&self, spec: &JobSpec, wanted: &[MissingName]) -> Option<String> {
        let dirs = wanted.iter().filter(|name| !name.is_module);
        let mut dirs = dirs.filter_map(|name| Path::new(&name.text).parent()?.to_str());
        let dir = dirs.find(|dir| {
            let is_uploaded = |uploaded: &str| Path::new(uploaded).starts_with(dir);
            !dir.is_empty()
                && self.dir.join(dir).is_dir()
                && !self.is_in_project(spec, dir)
                && !spec.files.iter().any(|file| is_uploaded(&file.path))
                && !volumes::is_mounted(spec, &self.dir.join(dir).join("any"))
        })?;
        if spec.has_project() {
            return Some(format!(
                "project uploads skip paths in .gitignore or .prismignore, and `outputs` start empty; to let tasks write to {dir}, set outputs: [{dir}]"
            ));
        }
        Some(format!(
            "{dir} is a local directory that tasks cannot access: use {}",
            self.volume(dir)
        ))
    }

    /// Looks for `name` in the subdirectory `dir`, trying module extensions. Returns its path relative to the origin.
    fn find_local(&self, dir: &str, name: &str) -> Option<String> {
        let paths = MODULE_EXTENSIONS.iter().map(|extension| match dir {
            "" => format!("{name}{extension}"),
            _ => format!("{dir}/{name}{extension}"),
        });
        paths.into_iter().find(|path| self.dir.join(path).exists())
    }
}

/// Returns the directories of the job's scripts and of its `PYTHONPATH`.
pub fn script_dirs(spec: &JobSpec) -> Vec<String> {
    let commands: Vec<&[String]> = match &spec.work {
        Work::Array { command, .. } | Work::Map { command, .. } => vec![command],
        Work::List { tasks } => tasks.iter().take(1).map(|t| &t.command[..]).collect(),
        Work::Sweep(sweep) => sweep.runners.iter().map(|r| &r.command[..]).collect(),
    };
    let words = commands.into_iter().flatten();
    let mut dirs: Vec<String> = words
        .filter_map(|word| Path::new(word.trim_start_matches("./")).parent()?.to_str())
        .filter(|dir| !dir.starts_with(['/', '.']))
        .map(str::to_owned)
        .collect();
    let searched = spec
        .env
        .get("PYTHONPATH")
        .into_iter()
        .flat_map(|list| list.split(':'));
    dirs.extend(
        searched
            .map(|entry| entry.trim_start_matches("/work/"))
            .filter(|entry| !entry.starts_with(['/', '.']))
            .map(str::to_owned),
    );
    dirs.push(String::new());
    dirs.dedup();
    dirs
}

/// A possible file or module name from an error message.
#[derive(Debug, PartialEq)]
struct MissingName {
    text: String,
    is_module: bool,
}

/// Extracts possible file names from a message, relative to the working directory.
fn missing_names(message: &str) -> Vec<MissingName> {
    let modules = missing_modules(message);
    let modules = modules.iter().map(|name| (name.as_str(), true));
    let found = modules.chain(file_names(message).map(|name| (name, false)));
    let inside = found.filter_map(|(name, is_module)| {
        let name = name
            .strip_prefix(TASK_DIR)
            .map_or(name, |rest| rest.trim_start_matches('/'));
        let text = relative_to_cwd(Path::new(name)).filter(|_| !name.starts_with('/'))?;
        Some(MissingName { text, is_module })
    });
    inside.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hint(origin: &Origin, command: &str, message: &str) -> Option<String> {
        let text = format!("job: a\ncommand: {command}\n");
        let document = prism_spec::parse_file("a.yaml", text.as_bytes()).unwrap();
        let job = document.resolve(std::collections::BTreeMap::new()).unwrap();
        origin.hint(&job.spec, message)
    }

    #[test]
    fn a_file_next_to_the_job_is_suggested_for_upload() {
        let dir = tempfile::tempdir().unwrap();
        let job = dir.path().join("job.yaml");
        std::fs::create_dir_all(dir.path().join("package")).unwrap();
        std::fs::create_dir_all(dir.path().join("src")).unwrap();
        for name in [
            "data.csv",
            "helpers.py",
            "x.R",
            "lib.sh",
            "tool",
            "data",
            "src/near.py",
        ] {
            std::fs::write(dir.path().join(name), "").unwrap();
        }
        let origin = Origin::new(Some(&job), true);
        for (message, path) in [
            (
                "FileNotFoundError: [Errno 2] No such file or directory: 'data.csv'",
                "data.csv",
            ),
            (
                "ModuleNotFoundError: No module named 'helpers'",
                "helpers.py",
            ),
            (
                "ModuleNotFoundError: No module named 'package.of.mine'",
                "package",
            ),
            ("cannot open file 'x.R': No such file or directory", "x.R"),
            ("sh: 1: .: cannot open ./lib.sh: No such file", "lib.sh"),
            ("sh: 1: ./tool: not found", "tool"),
            ("program not found: ./tool; it is not tried again", "tool"),
            ("cat: data: No such file or directory", "data"),
            (
                "opening file \"/work/data.csv\": No such file or directory",
                "data.csv",
            ),
            ("ModuleNotFoundError: No module named 'near'", "src/near.py"),
        ] {
            let advice = hint(&origin, "[python3, src/fit.py]", message);
            let advice = advice.unwrap_or_else(|| panic!("{message}"));
            assert!(
                advice.ends_with(&format!("files: [{path}]")),
                "{message}: {advice}"
            );
        }
        for other in [
            "No module named 'numpy'",
            "ValueError: data.csv",
            "No such file: 'gone'",
        ] {
            assert_eq!(hint(&origin, "[python3, fit.py]", other), None);
        }
    }

    #[test]
    fn the_hint_suggests_changing_to_the_scripts_directory() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("data.csv"), "").unwrap();
        let origin = Origin::new(Some(&dir.path().join("read.py")), false);
        let advice = hint(&origin, "[python3, read.py]", "No such file: 'data.csv'").unwrap();
        let wanted = format!("go to {} and add --file data.csv", dir.path().display());
        assert!(advice.ends_with(&wanted), "{advice}");
    }
}
