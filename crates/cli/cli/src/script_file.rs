//! Turns a script into a job, as `sbatch` does.

use std::fs::File;
use std::io::Read;
use std::path::{Component, Path, PathBuf};

use prism_spec::{Submission, Work};
use serde_json::{Map, Value, json};

use crate::exit::Failure;
use crate::output::CliOutput;
use crate::spec_file;

/// Script extensions, each with the interpreter for a script without a shebang. `None` leaves the
/// choice to the job spec.
const INTERPRETERS: &[(&str, Option<&str>)] = &[
    ("sh", None),
    ("py", None),
    ("bash", Some("bash")),
    ("zsh", Some("zsh")),
    ("R", Some("Rscript")),
    ("r", Some("Rscript")),
    ("jl", Some("julia")),
    ("pl", Some("perl")),
    ("rb", Some("ruby")),
    ("js", Some("node")),
    ("lua", Some("lua")),
];
/// Extensions of job files, which may also start with `#!`.
const JOB_EXTENSIONS: &[&str] = &["yaml", "yml", "json", "toml"];
/// Leading bytes of a script that are searched for `sbatch` directives.
const HEAD_BYTES: u64 = 64 << 10;

/// A script file that can be submitted as a job.
#[derive(Debug)]
pub struct Script {
    /// The base for file paths: the current directory, or the script's own if it is outside that.
    base: PathBuf,
    path: String,
    interpreter: Option<&'static str>,
    directives: Option<&'static str>,
}

impl Script {
    /// Returns the script at `path`, or `None` if that is not a script.
    pub fn detect(path: &Path) -> Option<Self> {
        if !std::fs::metadata(path).ok()?.is_file() {
            return None;
        }
        if has_job_extension(path) {
            return None;
        }
        let extension = path.extension().and_then(|e| e.to_str());
        let mut head = Vec::new();
        File::open(path)
            .and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut head))
            .ok()?;
        let head = head.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&head);
        let known = INTERPRETERS.iter().find(|(e, _)| Some(*e) == extension);
        let is_executable = head.starts_with(b"#!") || head.starts_with(b"\x7fELF");
        if known.is_none() && !is_executable {
            return None;
        }
        let (base, path) = match relative_to_cwd(path) {
            Some(path) => (PathBuf::from("."), path),
            None => (
                path.parent()?.to_owned(),
                path.file_name()?.to_str()?.to_owned(),
            ),
        };
        let has_directive = |word: &&str| {
            head.split(|b| *b == b'\n')
                .any(|line| line.starts_with(word.as_bytes()))
        };
        Some(Self {
            base,
            path,
            interpreter: known
                .and_then(|(_, program)| *program)
                .filter(|_| !is_executable),
            directives: ["#SBATCH", "#PBS", "#BSUB", "#HQ"]
                .into_iter()
                .find(has_directive),
        })
    }

    /// Builds a job that is named after the script and runs it with `args` and the extra spec `fields`.
    ///
    /// # Errors
    /// Fails if the script cannot be read or run, or a field is invalid.
    pub fn submission(
        &self,
        args: &[String],
        fields: Map<String, Value>,
        out: &CliOutput,
    ) -> Result<Submission, Failure> {
        if let Some(directives) = self.directives {
            out.note(&format!(
                "{}: {directives} lines are ignored; use flags such as --array, --cpu, --memory and --time-limit instead",
                self.path
            ));
        }
        if self.base != Path::new(".") && fields.contains_key("files") {
            let text = format!(
                "{} is outside the current directory, so files from here cannot be uploaded with it",
                self.path
            );
            return Err(Failure::usage(text).next("submit from a directory that contains both"));
        }
        let mut job = Map::new();
        job.insert("job".into(), json!(job_name(&self.path)));
        job.insert("script".into(), json!(self.path));
        if let Some(program) = self.interpreter {
            job.insert("command".into(), json!([program, self.path]));
        }
        job.extend(fields);
        let mut submission = spec_file::inline(&Value::Object(job), &self.base)?;
        if let Work::Array { command, .. } | Work::Map { command, .. } = &mut submission.spec.work {
            command.extend(args.iter().cloned());
        }
        Ok(submission)
    }
}

/// Whether `path` is a program, including one that Prism has no default interpreter for.
pub fn is_script(path: &Path) -> bool {
    let extension = path.extension().and_then(|e| e.to_str());
    matches!(
        extension,
        Some("ts" | "mts" | "mjs" | "cjs" | "php" | "go" | "jar")
    ) || Script::detect(path).is_some()
}

/// Whether `path` has a job file extension.
pub fn has_job_extension(path: &Path) -> bool {
    let extension = path.extension().and_then(|e| e.to_str());
    extension.is_some_and(|e| JOB_EXTENSIONS.contains(&e))
}

/// Derives a job name from a file name.
fn job_name(path: &str) -> String {
    let stem = Path::new(path).file_stem().unwrap_or_default();
    let name = stem.to_string_lossy().to_lowercase();
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let name: String = name.trim_matches('-').chars().take(63).collect();
    match name.trim_end_matches('-') {
        "" => "script".to_owned(),
        name => name.to_owned(),
    }
}

/// Returns `path` relative to the current directory, or `None` if it is not inside it.
pub fn relative_to_cwd(path: &Path) -> Option<String> {
    let path = match path.is_absolute() {
        true => path.strip_prefix(std::env::current_dir().ok()?).ok()?,
        false => path,
    };
    let parts = path.components().filter(|part| *part != Component::CurDir);
    let parts = parts.map(|part| match part {
        Component::Normal(name) => name.to_str(),
        _ => None,
    });
    let parts = parts.collect::<Option<Vec<_>>>()?;
    (!parts.is_empty()).then(|| parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_named_after_its_script() {
        for (path, name) in [
            ("run.sh", "run"),
            ("scripts/Fit_Model.v2.R", "fit-model-v2"),
            ("_.py", "script"),
        ] {
            assert_eq!(job_name(path), name);
        }
    }

    #[test]
    fn only_paths_under_the_current_directory_are_accepted() {
        let relative = |path: &str| relative_to_cwd(Path::new(path));
        assert_eq!(relative("./a//b.sh").as_deref(), Some("a/b.sh"));
        let absolute = std::env::current_dir().unwrap().join("c");
        assert_eq!(relative_to_cwd(&absolute).as_deref(), Some("c"));
        for elsewhere in ["../a", "/usr/bin/env", ".", ""] {
            assert_eq!(relative(elsewhere), None, "{elsewhere}");
        }
    }
}
