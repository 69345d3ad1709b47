//! Hints for files that a task could not find because they exist locally but were not uploaded.

use std::path::{Path, PathBuf};

use prism_spec::{JobSpec, TASK_DIR, Work};

use crate::output::text::quoted;
use crate::script_file::beneath_here;
use crate::volumes;

/// What programs say of a file that is not there.
pub const NO_FILE: &[&str] = &[
    "No such file",
    "can't cd to",
    "cannot open",
    "not found",
    "annot find module",
    "cannot load such file",
    "No module named",
    "Directory nonexistent",
];
/// Endings that languages add to the name of what they load.
const ADDED: &[&str] = &["", ".py", ".js", ".rb", ".R"];

/// Whether a character of a program's message is no part of the path before it.
pub fn ends_path(c: char) -> bool {
    c.is_whitespace() || "'\"`:;,()".contains(c)
}

/// Where a job came from, as far as that is known.
#[derive(Clone, Debug)]
pub struct Origin {
    /// Where its files lie.
    folder: PathBuf,
    /// Whether it has a file of its own, and not only flags.
    has_file: Option<bool>,
}

/// The virtual environment that a path beneath a folder lies in: a file of it is of no use alone.
pub fn environment_of<'a>(folder: &Path, path: &'a str) -> Option<&'a str> {
    let mut above = Path::new(path).ancestors().filter_map(Path::to_str);
    above.find(|dir| !dir.is_empty() && folder.join(dir).join("pyvenv.cfg").is_file())
}

impl Origin {
    /// It was submitted some time before, from here most likely.
    pub fn unknown() -> Self {
        Self {
            folder: PathBuf::from("."),
            has_file: None,
        }
    }

    /// Whether it was a job file, as far as is known, and no script or command.
    pub fn is_job_file(&self) -> bool {
        self.has_file != Some(false)
    }

    /// A job file, or a script or command.
    pub fn of(file: Option<&Path>, is_job: bool) -> Self {
        let parent = file.filter(|file| is_job || beneath_here(file).is_none());
        let parent = parent.and_then(Path::parent);
        let folder = parent.filter(|parent| !parent.as_os_str().is_empty());
        Self {
            folder: folder.unwrap_or(Path::new(".")).to_owned(),
            has_file: Some(is_job),
        }
    }

    /// How what a task did not find is sent along, if it is here and was not sent.
    pub fn hint(&self, spec: &JobSpec, message: &str) -> Option<String> {
        // Other lines may name files that were found.
        let says = |line: &&str| NO_FILE.iter().any(|said| line.contains(said));
        let mut lines = message.lines().filter(says);
        lines.find_map(|line| self.hint_of(spec, line))
    }

    fn hint_of(&self, spec: &JobSpec, message: &str) -> Option<String> {
        let scripts = folders_of_scripts(spec);
        let wanted = names(message);
        let mut places = wanted.iter().flat_map(|name| {
            let beside = scripts.iter().map(move |folder| (folder.as_str(), name));
            // A module is looked for beside the script, and all else in the working directory.
            let first = (!name.is_module).then_some(("", name));
            first.into_iter().chain(beside)
        });
        let found = places.find_map(|(folder, name)| {
            let path = self.lies_at(folder, &name.text)?;
            let is_within =
                |sent: &str| sent.strip_prefix(&path).is_some_and(|r| r.starts_with('/'));
            let is_sent = spec
                .files
                .iter()
                .any(|f| f.path == path || is_within(&f.path));
            (!is_sent && !self.is_in_project(spec, &path)).then_some((folder, name, path))
        });
        let Some((beside, name, path)) = found else {
            return self.folder_of(spec, &wanted);
        };
        if let Some(why) = volumes::missed(spec, &self.folder, &path) {
            return Some(why);
        }
        if volumes::shows(spec, &self.folder.join(&path)) {
            return None;
        }
        if let Some(folder) = environment_of(&self.folder, &path) {
            return Some(format!(
                "{folder} is a local Python environment that tasks cannot access: use `python: {folder}` (--python), or {}",
                self.volume(folder)
            ));
        }
        if spec.has_project() {
            return Some(format!(
                "{path} exists locally, but project uploads skip `outputs`, downloaded outputs and paths in .gitignore or .prismignore: list it in `files`, or use {}",
                self.volume(&path)
            ));
        }
        Some(self.how_to_send(spec, beside, name, path))
    }

    fn is_in_project(&self, spec: &JobSpec, path: &str) -> bool {
        let is_output = spec
            .project
            .outputs
            .paths
            .iter()
            .any(|above| path.starts_with(&format!("{above}/")));
        spec.has_project() && !is_output && crate::project::scan::has(&self.folder, path)
    }

    fn how_to_send(
        &self,
        spec: &JobSpec,
        beside: &str,
        name: &MissingName,
        path: String,
    ) -> String {
        // From the working directory of the task it would be found under another name only.
        let (go_to, path) = match beside.is_empty() || name.is_module {
            true => (self.folder.clone(), path),
            false => (
                self.folder.join(beside),
                path[beside.len() + 1..].to_owned(),
            ),
        };
        let in_file = format!("list it in the job file: files: [{path}]");
        let flag = match self.has_file != Some(true) && go_to != Path::new(".") {
            true => format!(
                "go to {} and add --file {}",
                quoted(&go_to.to_string_lossy()),
                quoted(&path)
            ),
            false => format!("add --file {}", quoted(&path)),
        };
        let way = match self.has_file {
            Some(true) => in_file,
            Some(false) => flag,
            None => format!("{flag}, or {in_file}"),
        };
        // Whether it was to be read or written is not told.
        let folder = Path::new(&path).parent().and_then(Path::to_str);
        let folder = folder.filter(|folder| !folder.is_empty() && !name.is_module);
        let to_write = folder.map_or(String::new(), |folder| {
            format!("; to let tasks write there: {}", self.volume(folder))
        });
        let of_list = folder.filter(|_| matches!(spec.work, Work::Map { .. }));
        let for_all = of_list.map_or(String::new(), |folder| {
            format!("; to cover every item, include all of {folder}")
        });
        format!("{path} exists locally but was not uploaded; {way}{for_all}{to_write}")
    }

    /// How a folder is shown to tasks itself.
    fn volume(&self, folder: &str) -> String {
        let volume = volumes::in_place(folder);
        match self.has_file {
            Some(true) => format!("volumes: [{volume}]"),
            _ => format!("--volume {}", quoted(&volume)),
        }
    }

    /// A folder that is here, in which a task found no file of a name; it may have been about to make it.
    fn folder_of(&self, spec: &JobSpec, wanted: &[MissingName]) -> Option<String> {
        let folders = wanted.iter().filter(|name| !name.is_module);
        let mut folders = folders.filter_map(|name| Path::new(&name.text).parent()?.to_str());
        let folder = folders.find(|folder| {
            let is_sent = |sent: &str| Path::new(sent).starts_with(folder);
            !folder.is_empty()
                && self.folder.join(folder).is_dir()
                && !self.is_in_project(spec, folder)
                && !spec.files.iter().any(|file| is_sent(&file.path))
                && !volumes::shows(spec, &self.folder.join(folder).join("any"))
        })?;
        if spec.has_project() {
            return Some(format!(
                "project uploads skip paths in .gitignore or .prismignore, and `outputs` start empty; to let tasks write to {folder}, set outputs: [{folder}]"
            ));
        }
        Some(format!(
            "{folder} is a local directory that tasks cannot access: use {}",
            self.volume(folder)
        ))
    }

    /// The path beneath the folder of what is called so in one of its folders.
    fn lies_at(&self, folder: &str, name: &str) -> Option<String> {
        let paths = ADDED.iter().map(|ending| match folder {
            "" => format!("{name}{ending}"),
            _ => format!("{folder}/{name}{ending}"),
        });
        paths
            .into_iter()
            .find(|path| self.folder.join(path).exists())
    }
}

/// The folders of the files that a job's commands name, which are its scripts.
fn folders_of_scripts(spec: &JobSpec) -> Vec<String> {
    let commands: Vec<&[String]> = match &spec.work {
        Work::Array { command, .. } | Work::Map { command, .. } => vec![command],
        Work::List { tasks } => tasks.iter().take(1).map(|t| &t.command[..]).collect(),
        Work::Sweep(sweep) => sweep.runners.iter().map(|r| &r.command[..]).collect(),
    };
    let words = commands.into_iter().flatten();
    let mut folders: Vec<String> = words
        .filter_map(|word| Path::new(word.trim_start_matches("./")).parent()?.to_str())
        .filter(|folder| !folder.starts_with(['/', '.']))
        .map(str::to_owned)
        .collect();
    let searched = spec
        .env
        .get("PYTHONPATH")
        .into_iter()
        .flat_map(|list| list.split(':'));
    folders.extend(
        searched
            .map(|entry| entry.trim_start_matches("/work/"))
            .filter(|entry| !entry.starts_with(['/', '.']))
            .map(str::to_owned),
    );
    folders.push(String::new());
    folders.dedup();
    folders
}

/// What a message may name.
#[derive(Debug, PartialEq)]
struct MissingName {
    text: String,
    is_module: bool,
}

/// The names in a message that may be those of files, as paths beneath the working directory.
fn names(message: &str) -> Vec<MissingName> {
    let mut found = Vec::new();
    let mut dotted = String::new();
    if let Some(rest) = message.split("No module named ").nth(1) {
        let name = rest.trim_start_matches(['\'', '"']);
        dotted = name
            .split(ends_path)
            .next()
            .unwrap_or_default()
            .replace('.', "/");
        let name = name
            .split(|c: char| !(c.is_alphanumeric() || c == '_'))
            .next();
        found.extend(name.map(|name| (name, true)));
    }
    found.extend(dotted.contains('/').then_some((&*dotted, true)));
    let quoted = message.split(['\'', '"', '‘', '’', '`']).skip(1).step_by(2);
    // `cat: data: No such file or directory`
    let parts = message.split([':', ';', '\n']).map(str::trim);
    let words = message.split(ends_path);
    let words = words.filter(|word| word.contains(['.', '/']));
    found.extend(quoted.chain(parts).chain(words).map(|name| (name, false)));
    let inside = found.into_iter().filter_map(|(name, is_module)| {
        let name = name
            .strip_prefix(TASK_DIR)
            .map_or(name, |rest| rest.trim_start_matches('/'));
        let text = beneath_here(Path::new(name)).filter(|_| !name.starts_with('/'))?;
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
    fn what_lies_beside_the_job_is_named_as_it_is_sent() {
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
        let origin = Origin::of(Some(&job), true);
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
            let said = hint(&origin, "[python3, src/fit.py]", message);
            let said = said.unwrap_or_else(|| panic!("{message}"));
            assert!(
                said.ends_with(&format!("files: [{path}]")),
                "{message}: {said}"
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
    fn a_script_that_lies_elsewhere_is_run_from_there() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("data.csv"), "").unwrap();
        let origin = Origin::of(Some(&dir.path().join("read.py")), false);
        let said = hint(&origin, "[python3, read.py]", "No such file: 'data.csv'").unwrap();
        let wanted = format!("go to {} and add --file data.csv", dir.path().display());
        assert!(said.ends_with(&wanted), "{said}");
    }
}
