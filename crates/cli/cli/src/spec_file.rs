//! Reads a spec file and the files it references, which must be inside its directory.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use prism_spec::{
    Document, RequiredFile, SpecError, Submission, UnresolvedJob, limits, parse_file,
};
use prism_types::{Name, TimeMs, nearest};

use crate::exit::Failure;
use crate::output::text::quoted;
use crate::project::ProjectScans;
use crate::upload_filter::UploadDir;
use crate::upload_links::UploadLinks;
use crate::{script_file, volumes};

/// Display name of the path `-`.
const STDIN: &str = "standard input";

/// Reads a spec file. `-` means standard input, whose paths are relative to the working directory.
///
/// # Errors
/// Fails if the file is unreadable or invalid. Parse errors give the line and field.
pub fn document(path: &Path) -> Result<(Document, PathBuf), Failure> {
    read_with(path, parse)
}

/// The text of a spec file of any kind. A pipe can be read only once, so its kind is found from this.
#[derive(Debug)]
pub struct SpecText {
    /// The path that the user gave.
    pub path: PathBuf,
    /// The file's name in messages.
    pub name: String,
    /// The file's contents.
    pub bytes: Vec<u8>,
    /// The directory that paths in the file are relative to.
    pub directory: PathBuf,
}

impl SpecText {
    /// Reads a file like [`document`], without parsing it.
    ///
    /// # Errors
    /// Fails if the file is unreadable.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let ((name, bytes), directory) =
            read_with(path, |name, bytes| Ok((name.to_owned(), bytes.to_vec())))?;
        Ok(Self {
            path: path.to_owned(),
            name,
            bytes,
            directory,
        })
    }

    /// Whether the file defines a pipeline.
    pub fn is_pipeline(&self) -> bool {
        // Spares a large job file from being parsed twice. UTF-16 text has zero bytes.
        let may_have_key =
            String::from_utf8_lossy(&self.bytes).contains("pipeline") || self.bytes.contains(&0);
        may_have_key && prism_spec::is_pipeline_file(&self.name, &self.bytes)
    }

    /// Parses a job or sweep, and reads the files it references.
    ///
    /// # Errors
    /// See [`submission`].
    pub fn submission(&self) -> Result<Submission, Failure> {
        let document = parse(&self.name, &self.bytes)?;
        self.resolve(document, &mut ProjectScans::default())
    }

    /// Reads the files that a job or stage of this file references.
    ///
    /// # Errors
    /// See [`submission`].
    pub fn resolve(
        &self,
        document: Document,
        scans: &mut ProjectScans,
    ) -> Result<Submission, Failure> {
        let transfer = FileTransfer::InlineIfSmall;
        resolve_file(document, &self.directory, &self.path, transfer, scans)
    }
}

/// Like [`document`], with a parser that takes the file's name and contents.
///
/// # Errors
/// If the file cannot be read or parsed.
pub fn read_with<T>(
    path: &Path,
    parse: impl FnOnce(&str, &[u8]) -> Result<T, Failure>,
) -> Result<(T, PathBuf), Failure> {
    if path.as_os_str() == "-" {
        let bytes = read_limited(crate::stdio::stdin(), limits::DOCUMENT_MAX as u64)
            .map_err(|e| Failure::file(format!("cannot read standard input: {e}")))?;
        return Ok((parse(STDIN, &bytes)?, PathBuf::from(".")));
    }
    let shown = path.display();
    // Shell process substitution, `<(…)`, passes such a path.
    let is_pipe = std::fs::metadata(path).is_ok_and(|meta| meta.file_type().is_fifo());
    if is_pipe && (path.starts_with("/dev/fd") || path.starts_with("/proc")) {
        let bytes =
            File::open(path).and_then(|pipe| read_limited(pipe, limits::DOCUMENT_MAX as u64));
        let bytes = bytes.map_err(|e| Failure::file(format!("cannot read {shown}: {e}")))?;
        return Ok((parse(&shown.to_string(), &bytes)?, PathBuf::from(".")));
    }
    let file = open(path)
        .map_err(|e| Failure::file(format!("cannot read {shown}: {e}{}", path_suggestion(path))))?;
    let bytes = read_limited(file, limits::DOCUMENT_MAX as u64)
        .map_err(|e| Failure::file(format!("cannot read {shown}: {e}")))?;
    let directory = match path.parent() {
        Some(p) if !p.as_os_str().is_empty() => p.to_owned(),
        _ => PathBuf::from("."),
    };
    Ok((parse(&shown.to_string(), &bytes)?, directory))
}

/// Returns a suggestion to append to the error for a path that is not a file.
fn path_suggestion(path: &Path) -> String {
    let inside = ["job.yaml", "sweep.yaml", "workload.yaml", "agent.yaml"]
        .map(|name| path.join(name))
        .into_iter()
        .find(|file| file.is_file());
    if let Some(file) = inside.or_else(|| closest_sibling(path)) {
        return format!("; did you mean {}?", file.display());
    }
    let example = crate::examples::ALL
        .iter()
        .find(|example| path.starts_with(Path::new("examples").join(example.name)));
    example.map_or(String::new(), |example| {
        format!(
            "; create the example here with: prismctl example {}",
            example.name
        )
    })
}

/// Reads a job or sweep file and the files it references.
///
/// # Errors
/// See [`document`]. Also fails if a referenced file is missing, too large or outside the spec's directory.
pub fn submission(path: &Path) -> Result<Submission, Failure> {
    SpecText::read(path)?.submission()
}

/// Reads the local inputs of the workload or agent file at `path`, all as trees.
///
/// # Errors
/// If a file is missing, too large or outside `directory`.
pub fn workload_inputs(
    inputs: UnresolvedJob,
    directory: &Path,
    path: &Path,
) -> Result<Submission, Failure> {
    let (document, scans) = (Document::Job(inputs), &mut ProjectScans::default());
    resolve_file(document, directory, path, FileTransfer::Upload, scans)
}

/// How the entries of `files` reach the server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FileTransfer {
    InlineIfSmall,
    Upload,
}

fn resolve_file(
    document: Document,
    directory: &Path,
    path: &Path,
    transfer: FileTransfer,
    scans: &mut ProjectScans,
) -> Result<Submission, Failure> {
    let mut submission = resolve(
        document,
        (directory, directory),
        Some(path),
        transfer,
        scans,
    )
    .map_err(|e| match e {
        ResolveError::Spec(e) => Failure::from(e),
        ResolveError::File(why) => Failure::file(format!("{}: {why}", path.display())),
    })?;
    if let Some(warning) = crate::missing_script::file_warning(&submission, directory) {
        crate::project::note(&warning);
    }
    if let Some(build) = &mut submission.local.build {
        crate::image_build::spec::locate(build, directory);
        if transfer == FileTransfer::InlineIfSmall {
            crate::image_build::spec::record_source(build, &mut submission.spec)?;
        }
    }
    Ok(submission)
}

/// Resolves a job given on the command line as if it were a JSON spec file in `directory`.
///
/// # Errors
/// Fails if the job is invalid.
pub fn inline(json: &serde_json::Value, directory: &Path) -> Result<Submission, Failure> {
    let document = parse("command line", json.to_string().as_bytes())?;
    resolve_inline(document, directory, FileTransfer::InlineIfSmall)
}

/// Like [`workload_inputs`], for a spec given on the command line.
///
/// # Errors
/// If a file is missing or too large.
pub fn inline_inputs(inputs: UnresolvedJob) -> Result<Submission, Failure> {
    resolve_inline(Document::Job(inputs), Path::new("."), FileTransfer::Upload)
}

fn resolve_inline(
    document: Document,
    directory: &Path,
    transfer: FileTransfer,
) -> Result<Submission, Failure> {
    // Volume paths on the command line are relative to the working directory, not to the script.
    let (directories, scans) = ((directory, Path::new(".")), &mut ProjectScans::default());
    resolve(document, directories, None, transfer, scans).map_err(|e| match e {
        ResolveError::Spec(e) => Failure::from(e),
        ResolveError::File(why) => Failure::invalid(why),
    })
}

/// Applies the selected namespace, unless the spec sets its own.
pub fn apply_namespace(submission: &mut Submission, namespace: Option<&Name>) {
    if let Some(namespace) = namespace.filter(|_| submission.spec.namespace.as_str() == "default") {
        submission.spec.namespace = namespace.clone();
    }
}

/// A spec's namespace as a query parameter. `default` means unset, which the server resolves.
pub fn namespace_param(namespace: &str) -> Option<&str> {
    (namespace != "default").then_some(namespace)
}

enum ResolveError {
    Spec(SpecError),
    File(String),
}

fn parse(name: &str, bytes: &[u8]) -> Result<Document, Failure> {
    parse_file(name, bytes).map_err(|e| Failure::from(e).or_next(non_job_advice(name, bytes)))
}

fn file_argument(name: &str) -> String {
    quoted(if name == STDIN { "-" } else { name })
}

/// The command that takes this file, if it is a valid spec of any type.
pub fn command_for(name: &str, bytes: &[u8]) -> Option<String> {
    let file = file_argument(name);
    let command = match parse_file(name, bytes) {
        Ok(Document::Sandbox(..)) => "sandbox create",
        Ok(_) => return Some(format!("prismctl run {file}")),
        Err(_) if prism_spec::is_pipeline_file(name, bytes) => {
            return Some(format!("prismctl run {file}"));
        }
        Err(_) if prism_spec::parse_workload_file(name, bytes).is_ok() => "workload apply",
        Err(_) if prism_spec::parse_agent_draft(name, bytes).is_ok() => "agent run",
        Err(_) if prism_spec::parse_pool_file(name, bytes).is_ok() => "pool apply",
        Err(_) => return None,
    };
    Some(format!(
        "prismctl {command} {file} (needs a server, such as `prismd dev`)"
    ))
}

/// Advice for a text that is not a job file: a workload, an agent, or most likely shell commands.
fn non_job_advice(name: &str, bytes: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(bytes);
    let has_key = |noun: &&str| {
        let after = text.split(noun).skip(1);
        let mut after = after.map(|rest| rest.trim_start_matches(['"', '\'', ' ']));
        after.any(|rest| rest.starts_with([':', '=']))
    };
    let is_spec = ["job", "sweep", "sandbox", "workload", "agent", "command"]
        .iter()
        .any(has_key)
        || script_file::has_job_extension(Path::new(name))
        || text.trim().is_empty()
        || text.contains('\0');
    if prism_spec::is_pipeline_file(name, bytes) {
        let file = file_argument(name);
        return Some(format!("prismctl pipeline submit {file}"));
    }
    if ["workload", "agent"].iter().any(has_key) {
        return command_for(name, bytes);
    }
    let file = file_argument(name);
    (!is_spec).then(|| {
        format!("to run a script, use a file that starts with #!/bin/bash; to run one task per line: --map {file} -- '{{item}}'")
    })
}

/// Loads the files that a document references. Symlinks may point outside the directory only for
/// command-line specs (no `spec_path`), because a job file may come from someone else.
fn resolve(
    mut document: Document,
    (directory, volumes): (&Path, &Path),
    spec_path: Option<&Path>,
    transfer: FileTransfer,
    scans: &mut ProjectScans,
) -> Result<Submission, ResolveError> {
    let follow_links = spec_path.is_none();
    if let Document::Sandbox(..) = document {
        let text = "the file defines a sandbox; create it with `prismctl sandbox create FILE`";
        return Err(ResolveError::File(text.to_owned()));
    }
    expand_globs(&mut document, directory)?;
    let (dirs, links) = expand_dirs(&mut document, directory)?;
    let large =
        take_large(&mut document, directory, follow_links, transfer).map_err(ResolveError::File)?;
    let (mut contents, mut times) = (BTreeMap::new(), BTreeMap::new());
    for required in document.required_files() {
        let size = directory
            .join(&required.path)
            .metadata()
            .map_or(0, |meta| meta.len());
        if required.field == "map" && size > required.max_bytes {
            return Err(ResolveError::File(format!(
                "map: {} is {} MiB, and the limit per job is {} MiB: shorten the lines, split them across jobs, or use an `array` whose tasks look up their own line",
                required.path,
                size.div_ceil(1 << 20),
                required.max_bytes >> 20
            )));
        }
        let (read, modified) = read_required(directory, &required, follow_links).map_err(|e| {
            ResolveError::File(format!(
                "{}: cannot read {}: {e}",
                required.field, required.path
            ))
        })?;
        times.insert(required.path.clone(), modified);
        contents.insert(required.path, read);
    }
    let mut submission = document.resolve(contents).map_err(ResolveError::Spec)?;
    volumes::resolve_paths(&mut submission, volumes).map_err(ResolveError::File)?;
    crate::project::read(
        &mut submission,
        directory,
        &large,
        links.into_entries(),
        spec_path,
        scans,
    )
    .map_err(ResolveError::File)?;
    crate::project::hidden_uploads::check(&submission)
        .map_err(|e| ResolveError::File(e.to_string()))?;
    let needs_mtimes = !dirs.is_empty() || submission.spec.files.len() > 1;
    for dir in dirs {
        dir.note_skipped(&submission.spec);
    }
    if transfer == FileTransfer::Upload {
        crate::project::move_files_to_tree(&mut submission, directory, &large)
            .map_err(|why| ResolveError::File(format!("files: {why}")))?;
    }
    // Build tools compare mtimes. Files defined inline in the spec get the mtime of the newest file.
    if let Some(newest) = times.values().max().copied().filter(|_| needs_mtimes) {
        let files = submission.spec.files.iter();
        let modified = files.map(|file| times.get(&file.path).copied().unwrap_or(newest));
        submission.spec.file_times = modified.collect();
    }
    Ok(submission)
}

/// Replaces glob patterns with the paths that they match.
fn expand_globs(document: &mut Document, directory: &Path) -> Result<(), ResolveError> {
    let root = directory.canonicalize().unwrap_or_default();
    for RequiredFile { path, field, .. } in document
        .required_files()
        .iter()
        .filter(|file| file.path.contains(['*', '?', '[']) && !root.join(&file.path).exists())
    {
        let shell_options = glob::MatchOptions {
            require_literal_leading_dot: true,
            ..glob::MatchOptions::new()
        };
        let found = glob::glob_with(
            &format!(
                "{}/{}",
                glob::Pattern::escape(&root.to_string_lossy()),
                path.strip_suffix("/**").unwrap_or(path)
            ),
            shell_options,
        );
        let found: Vec<PathBuf> = found
            .into_iter()
            .flatten()
            .collect::<Result<_, _>>()
            .map_err(|e| ResolveError::File(format!("{field}: {e}")))?;
        if found.is_empty() {
            return Err(ResolveError::File(format!(
                "{field}: no file matches {path}"
            )));
        }
        document.expand_dir(
            path,
            &Vec::from_iter(
                found
                    .iter()
                    .flat_map(|path| path.strip_prefix(&root))
                    .map(|path| path.display().to_string()),
            ),
        );
    }
    Ok(())
}

/// Replaces directories with their files, and takes out the symlinks that are uploaded as links.
fn expand_dirs(
    document: &mut Document,
    directory: &Path,
) -> Result<(Vec<UploadDir>, UploadLinks), ResolveError> {
    let mut links = match &*document {
        Document::Job(draft) | Document::Sweep(draft) => {
            UploadLinks::new(directory, draft.partition_paths())
        }
        Document::Sandbox(..) => UploadLinks::default(),
    };
    let required = document.required_files();
    let named: BTreeSet<String> = required.iter().map(|file| file.path.clone()).collect();
    let mut dirs = Vec::new();
    for dir in required {
        if links.is_kept(&dir.path) {
            document.expand_dir(&dir.path, &[]);
            continue;
        }
        if !directory.join(&dir.path).is_dir() {
            continue;
        }
        let sent = UploadDir::read(directory, &dir.path, &named, &mut links).map_err(|e| {
            ResolveError::File(format!("{}: cannot read {}: {e}", dir.field, dir.path))
        })?;
        document.expand_dir(&dir.path, &sent.files);
        dirs.push(sent);
    }
    Ok((dirs, links))
}

/// Removes and returns the `files` that must be uploaded instead of being sent in the request.
fn take_large(
    document: &mut Document,
    directory: &Path,
    follow_links: bool,
    transfer: FileTransfer,
) -> Result<Vec<String>, String> {
    let mut required = document.required_files();
    required.retain(|file| !file.field.starts_with("map"));
    let bytes: u64 = required
        .iter()
        .flat_map(|file| directory.join(&file.path).metadata())
        .map(|meta| meta.len())
        .sum();
    match document {
        Document::Job(draft) | Document::Sweep(draft)
            if transfer == FileTransfer::Upload
                || bytes > limits::CONTENTS_MAX
                || required.len() > limits::FILES_MAX =>
        {
            for file in &required {
                open_required(directory, file, follow_links)
                    .map_err(|e| format!("{}: cannot read {}: {e}", file.field, file.path))?;
            }
            Ok(draft.take_shared_files())
        }
        _ => Ok(Vec::new()),
    }
}

type LoadedFile = ((u32, Vec<u8>), TimeMs);

/// Reads a file's permission bits, contents and mtime.
fn read_required(
    directory: &Path,
    required: &RequiredFile,
    follow_links: bool,
) -> Result<LoadedFile, String> {
    let file = open_required(directory, required, follow_links)?;
    let meta = file.metadata().map_err(|e| e.to_string())?;
    let mode = meta.permissions().mode() & 0o777;
    let ms = meta.mtime() * 1_000 + meta.mtime_nsec() / 1_000_000;
    let bytes = read_limited(file, required.max_bytes).map_err(|e| e.to_string())?;
    Ok(((mode, bytes), TimeMs(u64::try_from(ms).unwrap_or_default())))
}

fn open_required(
    directory: &Path,
    required: &RequiredFile,
    follow_links: bool,
) -> Result<File, String> {
    let base = directory.canonicalize().map_err(|e| e.to_string())?;
    let path = base.join(&required.path);
    let real = path.canonicalize().map_err(|e| {
        let suggestion = closest_sibling(&path)
            .and_then(|n| n.file_name().map(|f| f.to_string_lossy().into_owned()))
            .map_or(String::new(), |n| format!("; did you mean {n}?"));
        format!("{e}{suggestion}")
    })?;
    if !follow_links && !real.starts_with(&base) {
        return Err(format!(
            "it points outside {} to {}, and a job file can only upload files inside its own directory: mount it with `volumes`, copy it there, or run the script or command directly with --file {}, which follows links",
            directory.display(),
            real.display(),
            required.path
        ));
    }
    open(&real).map_err(|e| e.to_string())
}

/// Opens a regular file; never waits for a pipe.
fn open(path: &Path) -> std::io::Result<File> {
    let kind = std::fs::metadata(path)?.file_type();
    if kind.is_dir() {
        return Err(std::io::Error::other("it is a directory"));
    }
    if !kind.is_file() {
        return Err(std::io::Error::other("it is not a regular file"));
    }
    File::open(path)
}

/// Reads to the end, failing if there are more than `max` bytes.
pub(crate) fn read_limited(reader: impl Read, max: u64) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.take(max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max {
        return Err(std::io::Error::other(format!(
            "it is larger than {max} bytes"
        )));
    }
    Ok(bytes)
}

/// Finds the sibling file whose name is closest to that of a missing file.
fn closest_sibling(path: &Path) -> Option<PathBuf> {
    let directory = path
        .parent()
        .filter(|p| !p.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    let required = path.file_name()?.to_str()?;
    let names: Vec<String> = std::fs::read_dir(directory)
        .ok()?
        .take(1000)
        .filter_map(|e| e.ok()?.file_name().into_string().ok())
        .collect();
    let found = nearest(required, names.iter().map(String::as_str)).filter(|n| *n != required)?;
    Some(path.with_file_name(found))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit::Exit;

    fn put(dir: &Path, name: &str, text: &str) -> PathBuf {
        let path = dir.join(name);
        std::fs::write(&path, text).unwrap();
        path
    }

    fn error_message(path: &Path) -> String {
        let e = submission(path).unwrap_err();
        assert_eq!(e.exit(), Exit::Usage);
        e.message().to_owned()
    }

    #[test]
    fn a_file_is_read_with_the_files_it_names() {
        let dir = tempfile::tempdir().unwrap();
        put(dir.path(), "in.txt", "hello");
        let path = put(
            dir.path(),
            "job.yaml",
            "job: a\ncommand: [cat, in.txt]\nfiles: [in.txt]\n",
        );
        let s = submission(&path).unwrap();
        assert_eq!(s.spec.files[0].path, "in.txt");
        assert_eq!(s.blobs.values().next().map(|b| &b[..]), Some(&b"hello"[..]));
    }

    #[test]
    fn running_an_agent_file_points_to_agent_run() {
        let failure = parse("a.yaml", b"agent: a\ncommand: [x]\n").unwrap_err();
        assert!(failure.to_string().contains("prismctl agent run a.yaml"));
    }

    #[test]
    fn running_a_workload_file_points_to_apply() {
        let failure = parse("web.yaml", b"workload: web\nimage: nginx\n").unwrap_err();
        assert!(
            failure
                .to_string()
                .contains("next: prismctl workload apply web.yaml")
        );
    }

    #[test]
    fn invalid_files_report_the_problem_and_a_suggestion() {
        let dir = tempfile::tempdir().unwrap();
        let base = dir.path();
        put(base, "in.txt", "");
        put(
            base,
            "job.yaml",
            "job: a\ncommand: [cat]\nfiles: [im.txt]\n",
        );
        assert!(error_message(&base.join("job.yml")).contains("did you mean"));
        assert!(error_message(&base.join("job.yaml")).contains("did you mean in.txt?"));
        assert!(error_message(base).contains("it is a directory"));
        assert!(error_message(Path::new("/dev/zero")).contains("not a regular file"));
        std::os::unix::fs::symlink("/etc/hostname", base.join("link")).unwrap();
        let path = put(base, "link.yaml", "job: a\ncommand: [cat]\nfiles: [link]\n");
        assert!(error_message(&path).contains("points outside"));
        let path = put(base, "box.yaml", "sandbox: box\n");
        assert!(error_message(&path).contains("prismctl sandbox create"));
        let path = put(base, "bad.yaml", "job: a\ncomand: [cat]\n");
        let text = error_message(&path);
        assert!(
            text.contains("bad.yaml:2") && text.contains("command"),
            "{text}"
        );
    }
}
