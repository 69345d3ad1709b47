//! Arguments shared by `run` and `job submit`: builds a submission from a job file, script or command and its
//! flags.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use clap::Args;
use prism_spec::{JobSpec, SpecCause, Submission, Work};
use prism_types::{Bytes, MilliCpu, Name, parse_duration};
use serde_json::{Map, Value, json};

use super::map_input::{is_stdin_device, map_field};
use crate::exit::Failure;
use crate::input;
use crate::missing_files::Origin;
use crate::output::CliOutput;
use crate::script_file::{Script, relative_to_cwd};
use crate::spec_file::{self, SpecText};
use crate::verb::pipeline::PreparedPipeline;
use crate::verb::sandbox::variable;
use crate::verb::token::duration_text;

/// The work to run and its settings.
#[derive(Args, Debug)]
pub struct SubmissionArgs {
    /// Job or sweep file (YAML, JSON or TOML; `-` for standard input), or a script to upload and run
    #[arg(required_unless_present_any = ["command", "image"])]
    pub file: Option<PathBuf>,
    /// Script arguments; put those that start with `-` after `--`
    #[arg(value_name = "ARG")]
    args: Vec<String>,
    /// Job name; overrides the name in the file
    #[arg(long)]
    name: Option<Name>,
    /// Run the command or script as N tasks [default: 1]
    #[arg(long, value_name = "N", value_parser = array)]
    array: Option<u32>,
    /// Run one task per line of this file (`-` for standard input); `{item}` expands to the line
    #[arg(long, value_name = "FILE", conflicts_with = "array")]
    map: Option<PathBuf>,
    /// Read the `--map` input as CSV or TSV with a header; `{NAME}` expands to the row's value in column NAME
    #[arg(long, requires = "map")]
    columns: bool,
    /// Exit with status 0 and submit nothing if the `--map` input is empty
    #[arg(long)]
    allow_empty: bool,
    /// Upload this file or directory with the command or script; may be repeated
    #[arg(long = "file", value_name = "PATH")]
    files: Vec<PathBuf>,
    /// Mount this host file or directory in each task, without uploading it; may be repeated
    #[arg(long = "volume", value_name = "PATH[:AT][:ro]")]
    volumes: Vec<String>,
    /// Send standard input to each task, even if another process such as a shell loop shares it
    #[arg(long)]
    stdin: bool,
    /// Set an environment variable, overriding the job file; NAME alone copies your value; may be repeated
    #[arg(short, long = "env", value_name = "NAME[=VALUE]", value_parser = variable)]
    env: Vec<(String, String)>,
    /// Run in a copy of this directory, excluding paths in .gitignore
    #[arg(long, value_name = "DIR")]
    project: Option<String>,
    /// Python environment, by directory or name, or `none` [default: the active one]
    #[arg(long, value_name = "ENV")]
    python: Option<String>,
    /// Save this file, directory or glob pattern from each task; may be repeated
    #[arg(long, value_name = "PATH")]
    outputs: Vec<String>,
    #[command(flatten)]
    pub attached: crate::attach_args::AttachArgs,
    /// Stop and requeue tasks of a lower priority if no node has capacity
    #[arg(long)]
    preempt: bool,
    /// Container image to run in [default: host]
    #[arg(long)]
    image: Option<String>,
    /// Isolation mode; `microvm` gives each task its own kernel; `none` exposes the host's files and network, and needs the right `unsandboxed` on a server [default: sandbox]
    #[arg(long, value_parser = ["sandbox", "microvm", "none"])]
    isolation: Option<String>,
    /// CPUs per task, such as 2 or 500m
    #[arg(long)]
    cpu: Option<MilliCpu>,
    /// Memory per task, such as 4Gi [default: 256Mi]
    #[arg(long)]
    memory: Option<Bytes>,
    /// Disk space per task, such as 10Gi; without it, a task's files count towards its memory
    #[arg(long)]
    disk: Option<Bytes>,
    /// Time limit per attempt, such as 5m
    #[arg(long, value_name = "TIME", value_parser = duration_text)]
    time_limit: Option<String>,
    /// Number of times to retry a failed task
    #[arg(long, value_name = "N")]
    retries: Option<u32>,
    /// Maximum number of concurrent tasks
    #[arg(long, value_name = "N")]
    concurrency: Option<u32>,
    /// Program and arguments, or a quoted shell command; `{index}` and $PRISM_TASK_INDEX give the task number
    #[arg(last = true)]
    command: Vec<String>,
    #[command(flatten)]
    offload: crate::offload_args::OffloadArgs,
    #[arg(skip)]
    text: OnceCell<Result<SpecText, Failure>>,
}

impl SubmissionArgs {
    /// Builds the submission from the command line. Returns `None` for an empty list with `--allow-empty`.
    ///
    /// # Errors
    /// Fails if the job is invalid or a file is unreadable.
    pub fn submission(
        &self,
        runs_locally: &dyn Fn() -> bool,
        out: &CliOutput,
    ) -> Result<Option<Submission>, Failure> {
        let read = self.read(runs_locally, out);
        let names_stdin = self
            .file
            .iter()
            .chain(&self.files)
            .any(|path| is_stdin_device(path));
        let mut submission = match read {
            Err(e) if self.allow_empty && e.has_spec_cause(SpecCause::EmptyList) => {
                out.note("the list is empty; nothing was submitted");
                return Ok(None);
            }
            Err(e) if e.has_spec_cause(SpecCause::EmptyList) => {
                return Err(e.next("use --allow-empty to accept an empty list"));
            }
            Err(e) if names_stdin || e.has_spec_cause(SpecCause::StdinPath) => {
                return Err(e.next("to read the list from standard input, use: --map - -- COMMAND"));
            }
            read => read?,
        };
        if let Some(name) = &self.name {
            submission.spec.name = name.clone();
        }
        self.finish(&mut submission, out)?;
        Ok(Some(submission))
    }

    /// Reads the file as a pipeline, if it is one. Flags that override a job file apply to every stage.
    ///
    /// # Errors
    /// Fails if the pipeline is invalid, or one of its files is unreadable.
    pub fn pipeline(&self, out: &CliOutput) -> Result<Option<PreparedPipeline>, Failure> {
        // `submission` reports an unreadable file, and flags that no file allows.
        let file = self
            .file
            .as_deref()
            .filter(|file| Script::detect(file).is_none() && self.reject_command_flags().is_ok());
        let text = file.and_then(|file| self.text(file).ok());
        let Some(text) = text.filter(|text| text.is_pipeline()) else {
            return Ok(None);
        };
        let mut pipeline = PreparedPipeline::read(text, |it, out| self.finish(it, out), out)?;
        if let Some(name) = &self.name {
            pipeline.submission.name = name.clone();
        }
        Ok(Some(pipeline))
    }

    fn text(&self, file: &Path) -> Result<&SpecText, Failure> {
        let text = self.text.get_or_init(|| SpecText::read(file));
        text.as_ref().map_err(Failure::clone)
    }

    /// Applies the flags to a job or stage, and checks the result.
    fn finish(&self, submission: &mut Submission, out: &CliOutput) -> Result<(), Failure> {
        self.apply_overrides(&mut submission.spec)?;
        crate::project::search_paths::adapt(submission, |name| {
            self.env.iter().any(|(given, _)| given == name)
        });
        crate::lints::check(submission, out)?;
        self.warn_ambiguous_input(&submission.spec, out);
        Ok(())
    }

    /// Where the job was defined, for use in hints.
    pub fn origin(&self) -> Origin {
        let file = self.file.as_deref();
        Origin::new(
            file,
            file.is_some_and(|file| Script::detect(file).is_none()),
        )
    }

    /// Identifies what a submission took from pipes and the environment. Editing a file does not change it.
    pub fn external_input(&self, submission: &Submission) -> String {
        let is_piped =
            |path: &Path| path.as_os_str() == "-" || is_stdin_device(path) || !path.is_file();
        if self.file.as_deref().is_some_and(is_piped) {
            return prism_local_runs::digest::digest(submission);
        }
        let items = match &submission.spec.work {
            Work::Map { lines, .. } if self.map.as_deref().is_some_and(is_piped) => Some(lines),
            _ => None,
        };
        // Standard input becomes a file, or a volume if it is large.
        let spec = &submission.spec;
        let small = spec.files.iter().find(|file| file.path == ".stdin/input");
        let large = spec
            .volumes
            .iter()
            .find(|it| it.at.ends_with(".stdin-data"));
        let stdin = (small.map(|it| &it.sha256), large.map(|it| &it.path));
        json!([self.env, items, stdin]).to_string()
    }

    fn read(
        &self,
        runs_locally: &dyn Fn() -> bool,
        out: &CliOutput,
    ) -> Result<Submission, Failure> {
        let submission = match &self.file {
            None => {
                let mut job = self.fields()?;
                job.insert("job".into(), json!(super::UNNAMED));
                if !self.command.is_empty() {
                    job.insert("command".into(), command_field(&self.command));
                }
                spec_file::inline(&Value::Object(job), Path::new("."))?
            }
            Some(file) => {
                let Some(script) = Script::detect(file) else {
                    self.reject_bare_command(file)?;
                    // A missing file may be a misspelled script, for which these flags are valid.
                    if file.exists() || file.as_os_str() == "-" {
                        self.reject_command_flags()?;
                    }
                    if file.as_os_str() != "-" {
                        input::note_unused(out);
                    }
                    return self.text(file)?.submission();
                };
                self.reject_map_glob(file)?;
                let words = [&self.args[..], &self.command].concat();
                script.submission(&words, self.fields()?, out)?
            }
        };
        for warning in crate::missing_script::command_line_warnings(&submission) {
            out.note(&warning);
        }
        self.with_input(submission, runs_locally, out)
    }

    /// Attaches standard input to the tasks, unless `--map` reads it.
    fn with_input(
        &self,
        submission: Submission,
        runs_locally: &dyn Fn() -> bool,
        out: &CliOutput,
    ) -> Result<Submission, Failure> {
        if self
            .map
            .as_ref()
            .is_some_and(|list| list.as_os_str() == "-")
        {
            return match self.stdin {
                true => Err(Failure::usage(
                    "--map - already reads standard input: put the list in a file to use --stdin",
                )),
                false => Ok(submission),
            };
        }
        input::attach(submission, self.stdin, runs_locally, out)
    }

    /// Rejects a command written without `--`, in the style of `xargs`.
    fn reject_bare_command(&self, file: &Path) -> Result<(), Failure> {
        let text = file.to_string_lossy();
        let words = std::iter::once(&*text).chain(self.args.iter().map(String::as_str));
        let words: Vec<&str> = words.collect();
        if text == "-" || file.exists() || words.len() < 2 && !text.contains(' ') {
            return Ok(());
        }
        let text = format!("there is no file {text:?}: to run a command, put it after --");
        Err(Failure::file(text).next(format!("prismctl run -- {}", words.join(" "))))
    }

    /// Rejects `--map *.sh -- COMMAND`, which would use the first file as the list and run the second.
    fn reject_map_glob(&self, script: &Path) -> Result<(), Failure> {
        let same_extension =
            |list: &Path| list.extension().is_some() && list.extension() == script.extension();
        if self.command.is_empty() || !self.map.as_deref().is_some_and(same_extension) {
            return Ok(());
        }
        Err(
            Failure::usage("--map takes one file with a list, not the files themselves")
                .next("ls PATTERN | prismctl run --map - -- COMMAND"),
        )
    }

    /// Rejects flags whose settings belong in the job file.
    fn reject_command_flags(&self) -> Result<(), Failure> {
        if let Some(field) = self.with_project(Map::new())?.keys().next() {
            return Err(Failure::usage(format!(
                "this flag cannot be used with a job file: set `{field}` in the file"
            )));
        }
        let given = [
            ("arguments", "command", !self.args.is_empty()),
            ("a command", "command", !self.command.is_empty()),
            ("--array", "array", self.array.is_some()),
            ("--map", "map", self.map.is_some()),
            ("--file", "files", !self.files.is_empty()),
            ("--volume", "volumes", !self.volumes.is_empty()),
            ("--stdin", "files", self.stdin),
            ("--image", "image", self.image.is_some()),
            ("--isolation", "isolation", self.isolation.is_some()),
            ("--cpu", "resources.cpu", self.cpu.is_some()),
            ("--memory", "resources.memory", self.memory.is_some()),
            ("--disk", "resources.disk", self.disk.is_some()),
            ("--retries", "retries", self.retries.is_some()),
            ("--concurrency", "concurrency", self.concurrency.is_some()),
        ];
        let Some((flag, field, _)) = given.iter().find(|(.., is_given)| *is_given) else {
            return Ok(());
        };
        let failure = Failure::usage(format!(
            "{flag} cannot be used with a job file: set `{field}` in the file"
        ));
        let has_path_flags = !self.files.is_empty() || !self.volumes.is_empty();
        Err(match &self.file {
            Some(file) if has_path_flags && !(self.args.is_empty() && self.command.is_empty()) => failure.next(format!(
                "{} was treated as the job file: --file and --volume take one path each, so repeat them or pass a directory",
                file.display()
            )),
            _ => failure,
        })
    }

    /// Converts the flags into spec fields, for a job without a job file.
    fn fields(&self) -> Result<Map<String, Value>, Failure> {
        let mut job = files_field(&self.files)?;
        match &self.map {
            Some(list) => job.insert("map".into(), map_field(list, self.columns)?),
            None => job.insert("array".into(), json!(self.array.unwrap_or(1))),
        };
        let mut resources = Map::new();
        let put = |map: &mut Map<String, Value>, name: &str, value: Option<Value>| {
            if let Some(value) = value {
                map.insert(name.to_owned(), value);
            }
        };
        put(&mut resources, "cpu", self.cpu.map(|c| json!(c)));
        put(&mut resources, "memory", self.memory.map(|m| json!(m)));
        put(&mut resources, "disk", self.disk.map(|d| json!(d)));
        let volumes = Some(&self.volumes).filter(|v| !v.is_empty());
        put(&mut job, "volumes", volumes.map(|v| json!(v)));
        put(&mut job, "image", self.image.as_ref().map(|i| json!(i)));
        put(
            &mut job,
            "isolation",
            self.isolation.as_ref().map(|i| json!(i)),
        );
        put(&mut job, "retries", self.retries.map(|r| json!(r)));
        put(&mut job, "concurrency", self.concurrency.map(|c| json!(c)));
        if !resources.is_empty() {
            job.insert("resources".into(), Value::Object(resources));
        }
        self.with_project(job)
    }

    fn with_project(&self, job: Map<String, Value>) -> Result<Map<String, Value>, Failure> {
        let mut job = Value::Object(job);
        self.attached.lay_over(&mut job)?;
        job["preempt"] = json!(self.preempt.then_some(true));
        // Resolve against the working directory, not the script's directory.
        let absolute = |name: &String| {
            std::path::absolute(name)
                .ok()
                .filter(|path| path.exists())
                .map_or(name.clone(), |path| path.display().to_string())
        };
        job["project"] = json!(self.project.as_ref().map(absolute));
        job["python"] = json!(self.python.as_ref().map(absolute));
        job["outputs"] = json!(Some(&self.outputs).filter(|all| !all.is_empty()));
        let mut job = job.as_object_mut().map(std::mem::take).unwrap_or_default();
        job.retain(|_, value| !value.is_null());
        Ok(job)
    }

    /// Applies the flags that also override a job file.
    fn apply_overrides(&self, spec: &mut JobSpec) -> Result<(), Failure> {
        if let Some(limit) = &self.time_limit {
            let limit = parse_duration(limit).map_err(Failure::usage)?;
            spec.timeout = Some(limit).filter(|t| t.0 > 0);
        }
        set_env(spec, &self.env);
        self.offload.apply(spec)?;
        self.attached.models.apply_to_job(spec)
    }

    /// Warns about input that other tools interpret differently.
    fn warn_ambiguous_input(&self, spec: &JobSpec, out: &CliOutput) {
        if let Some(limit) = &self.time_limit
            && limit != "0"
            && limit.bytes().all(|b| b.is_ascii_digit())
        {
            out.note(&format!(
                "--time-limit {limit} is {limit} seconds; write {limit}m for minutes"
            ));
        }
        if let Work::Map { lines, .. } = &spec.work
            && let Some(empty) = lines.iter().position(|line| line.trim().is_empty())
        {
            out.note(&format!(
                "line {} of the list is empty; task {empty} runs with an empty item",
                empty + 1
            ));
        }
    }
}

/// Builds the `command` field. A single argument with shell syntax becomes a shell command, like a
/// string in a job file.
pub fn command_field(command: &[String]) -> Value {
    match command {
        [line] if is_shell_command(line) => json!(line),
        _ => json!(command),
    }
}

fn is_shell_command(word: &str) -> bool {
    let inner = word.trim().strip_prefix('{');
    let name = inner.and_then(|rest| rest.strip_suffix('}'));
    let is_placeholder = name.is_some_and(|name| !name.contains(['{', '}']));
    let is_shell_syntax = |c: char| c.is_whitespace() || "|&;<>()$`\\\"'*?".contains(c);
    is_placeholder || word.contains(is_shell_syntax) && !Path::new(word).is_file()
}

/// Sets environment variables for all tasks, overriding the job file.
fn set_env(spec: &mut JobSpec, env: &[(String, String)]) {
    spec.env.extend(env.iter().cloned());
    if let Work::List { tasks } = &mut spec.work {
        // Remove per-task values, which would take precedence over the job's.
        for task in tasks {
            task.env
                .retain(|name, _| !env.iter().any(|(given, _)| given == name));
        }
    }
}

/// Parses `--array`.
///
/// # Errors
/// Fails if the text is not a number, with a hint for users who expect `sbatch` ranges.
fn array(text: &str) -> Result<u32, String> {
    text.parse().map_err(|_| {
        "expected a number of tasks (indexed from 0); use `--concurrency N` to limit concurrent tasks, or `--map FILE` to supply your own values"
            .to_owned()
    })
}

/// Builds the job's `files` field, or an empty map if there are no paths.
///
/// # Errors
/// Fails if a path is not below the working directory.
pub fn files_field(paths: &[PathBuf]) -> Result<Map<String, Value>, Failure> {
    let mut job = Map::new();
    if !paths.is_empty() {
        let files = paths.iter().map(|path| {
            let outside_error = || {
                if path.canonicalize().ok() == std::env::current_dir().ok() {
                    let text = format!(
                        "--file {}: cannot upload the whole current directory",
                        path.display()
                    );
                    return Failure::usage(text)
                        .next("use --project ., or pass each file or subdirectory with --file");
                }
                let text = format!(
                    "--file {}: the path is outside the current directory",
                    path.display()
                );
                Failure::usage(text).next("submit from a directory that contains it")
            };
            relative_to_cwd(path).ok_or_else(outside_error)
        });
        let files = files.collect::<Result<Vec<_>, _>>()?;
        job.insert("files".into(), json!(files));
    }
    Ok(job)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::Format;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: SubmissionArgs,
    }

    fn parse(line: &[&str]) -> Result<SubmissionArgs, clap::Error> {
        Line::try_parse_from(std::iter::once(&"submit").chain(line)).map(|l| l.args)
    }

    #[test]
    fn a_command_is_the_same_as_a_file() {
        let flags = "--array 7 --cpu 250m --disk 1Gi --retries 1 --time-limit 5m -- echo {index}";
        let args = parse(&flags.split(' ').collect::<Vec<_>>()).unwrap();
        let out = CliOutput::stdio(Format::Table, false);
        let spec = args.submission(&|| false, &out).unwrap().unwrap().spec;
        assert_eq!(spec.task_count(), 7);
        assert_eq!(spec.resources.cpu, MilliCpu(250));
        assert_eq!(spec.resources.disk, Bytes(1 << 30));
        assert_eq!(
            (spec.retries, spec.timeout.map(|t| t.0)),
            (1, Some(300_000))
        );
    }

    #[test]
    fn a_single_argument_with_shell_syntax_is_a_shell_command() {
        for line in ["ls -l | wc -l", "{item}", "a;b", "$HOME/run"] {
            assert_eq!(command_field(&[line.to_owned()]), json!(line));
        }
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("my tool");
        std::fs::write(&file, "").unwrap();
        for word in ["ls", "./fit", "run-{index}", file.to_str().unwrap()] {
            assert_eq!(command_field(&[word.to_owned()]), json!([word]));
        }
        let words = ["echo".to_owned(), "a b".to_owned()];
        assert_eq!(command_field(&words), json!(words));
    }

    #[test]
    fn a_file_and_a_command_exclude_each_other() {
        assert!(parse(&[]).is_err());
        for more in [&["--", "true"][..], &["--array", "3"], &["word"]] {
            let args = parse(&[&["f.yaml"], more].concat()).unwrap();
            assert!(args.reject_command_flags().is_err(), "{more:?}");
        }
        assert!(parse(&["--array", "-1", "--", "true"]).is_err());
        assert!(parse(&["f.yaml", "--name", "x"]).is_ok());
    }
}
