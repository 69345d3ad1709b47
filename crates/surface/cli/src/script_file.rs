//! Turns a script into a job, as `sbatch` does, and warns about local files that a command mentions but does
//! not upload.

use std::fs::File;
use std::io::Read;
use std::path::{Component, Path, PathBuf};

use prism_spec::{JobSpec, Submission, Work};
use serde_json::{Map, Value, json};

use crate::exit::Failure;
use crate::output::CliOutput;
use crate::output::text::quoted;
use crate::{spec_file, volumes};

/// Endings of scripts, and what runs those without a first line that says so; for the others the job knows it.
const ENDINGS: &[(&str, Option<&str>)] = &[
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
/// Endings of job files, which may begin with `#!` too.
const JOBS: &[&str] = &["yaml", "yml", "json", "toml"];
/// What is looked at for lines that are meant for `sbatch`.
const HEAD: u64 = 64 << 10;

/// A script.
#[derive(Debug)]
pub struct Script {
    /// Where its files are: here, or beside it where it is not beneath here.
    base: PathBuf,
    path: String,
    runs_with: Option<&'static str>,
    directives: Option<&'static str>,
}

impl Script {
    /// The script at a path, if one is there.
    pub fn at(path: &Path) -> Option<Self> {
        if !std::fs::metadata(path).ok()?.is_file() {
            return None;
        }
        if has_job_ending(path) {
            return None;
        }
        let ending = path.extension().and_then(|e| e.to_str());
        let mut head = Vec::new();
        File::open(path)
            .and_then(|file| file.take(HEAD).read_to_end(&mut head))
            .ok()?;
        let head = head.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&head);
        let known = ENDINGS.iter().find(|(e, _)| Some(*e) == ending);
        let says = head.starts_with(b"#!") || head.starts_with(b"\x7fELF");
        if known.is_none() && !says {
            return None;
        }
        let (base, path) = match beneath_here(path) {
            Some(path) => (PathBuf::from("."), path),
            None => (
                path.parent()?.to_owned(),
                path.file_name()?.to_str()?.to_owned(),
            ),
        };
        let begins = |word: &&str| {
            head.split(|b| *b == b'\n')
                .any(|line| line.starts_with(word.as_bytes()))
        };
        Some(Self {
            base,
            path,
            runs_with: known.and_then(|(_, with)| *with).filter(|_| !says),
            directives: ["#SBATCH", "#PBS", "#BSUB", "#HQ"].into_iter().find(begins),
        })
    }

    /// The job that runs it, named after it, with `more` of a job's fields and these arguments.
    ///
    /// # Errors
    /// When it cannot be read or run, or a field is wrong.
    pub fn submission(
        &self,
        args: &[String],
        more: Map<String, Value>,
        out: &CliOutput,
    ) -> Result<Submission, Failure> {
        if let Some(directives) = self.directives {
            out.note(&format!(
                "{}: {directives} lines are ignored; use flags such as --array, --cpu, --memory and --time-limit instead",
                self.path
            ));
        }
        if self.base != Path::new(".") && more.contains_key("files") {
            let text = format!(
                "{} is outside the current directory, so files from here cannot be uploaded with it",
                self.path
            );
            return Err(Failure::usage(text).next("submit from a directory that contains both"));
        }
        let mut job = Map::new();
        job.insert("job".into(), json!(name_of(&self.path)));
        job.insert("script".into(), json!(self.path));
        if let Some(program) = self.runs_with {
            job.insert("command".into(), json!([program, self.path]));
        }
        job.extend(more);
        let mut submission = spec_file::inline(&Value::Object(job), &self.base)?;
        if let Work::Array { command, .. } | Work::Map { command, .. } = &mut submission.spec.work {
            command.extend(args.iter().cloned());
        }
        Ok(submission)
    }
}

/// Whether its name is that of a job file.
pub fn has_job_ending(path: &Path) -> bool {
    let ending = path.extension().and_then(|e| e.to_str());
    ending.is_some_and(|e| JOBS.contains(&e))
}

/// A name for a job from that of a file.
fn name_of(path: &str) -> String {
    let stem = Path::new(path).file_stem().unwrap_or_default();
    let name = stem.to_string_lossy().to_lowercase();
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let name: String = name.trim_matches('-').chars().take(63).collect();
    match name.trim_end_matches('-') {
        "" => "script".to_owned(),
        name => name.to_owned(),
    }
}

/// A path as one beneath the working directory, if it is.
pub fn beneath_here(path: &Path) -> Option<String> {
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

/// The local files that a command names by a relative path. Uploads are not found by an absolute one.
pub fn mentioned_files(command: &[String]) -> Vec<String> {
    let is_separator = |c: char| c.is_whitespace() || "='\";".contains(c);
    let words = command
        .iter()
        .flat_map(|word| word.split(is_separator).chain([word.as_str()]))
        .filter(|word| !word.starts_with('/'));
    let mut files = Vec::new();
    for path in words.filter_map(|word| beneath_here(Path::new(word))) {
        if Path::new(&path).is_file() && !files.contains(&path) {
            files.push(path);
        }
    }
    files
}

/// Says so where a command names files that are here and are not sent along. They may be on the node as well, so it is no mistake.
pub fn note_unsent(spec: &JobSpec, out: &CliOutput) {
    let (Work::Array { command, .. } | Work::Map { command, .. }) = &spec.work else {
        return;
    };
    let is_unsent = |path: &str| {
        !spec.files.iter().any(|file| file.path == path)
            && !volumes::shows(spec, Path::new(path))
            && Path::new(path).is_file()
    };
    let mut unsent = mentioned_files(command);
    unsent.retain(|path| is_unsent(path));
    // `rm -f {item}` would complete without them.
    if let Work::Map { lines, .. } = &spec.work
        && let Some(item) = lines
            .get(0)
            .filter(|item| spec.volumes.is_empty() && !item.starts_with('/'))
        && beneath_here(Path::new(item)).is_some_and(|path| is_unsent(&path))
    {
        out.note(&format!(
            "items such as {} are local files that tasks cannot access: mount their directory with --volume",
            quoted(item)
        ));
    }
    if !unsent.is_empty() {
        let flag = |path: &String| match crate::missing_files::environment_of(Path::new("."), path)
        {
            Some(folder) => format!("--volume {}", quoted(folder)),
            None => format!("--file {}", quoted(path)),
        };
        let flags: Vec<String> = unsent.iter().map(flag).collect();
        out.note(&format!(
            "the command mentions files that are not uploaded: {}; to include them, add {}",
            unsent.join(", "),
            flags.join(" ")
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_called_as_its_script() {
        for (path, name) in [
            ("run.sh", "run"),
            ("scripts/Fit_Model.v2.R", "fit-model-v2"),
            ("_.py", "script"),
        ] {
            assert_eq!(name_of(path), name);
        }
    }

    #[test]
    fn only_what_lies_beneath_here_can_be_sent() {
        let here = |path: &str| beneath_here(Path::new(path));
        assert_eq!(here("./a//b.sh").as_deref(), Some("a/b.sh"));
        let absolute = std::env::current_dir().unwrap().join("c");
        assert_eq!(beneath_here(&absolute).as_deref(), Some("c"));
        for elsewhere in ["../a", "/usr/bin/env", ".", ""] {
            assert_eq!(here(elsewhere), None, "{elsewhere}");
        }
    }
}
