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
use crate::upload_filter::SentFolder;
use crate::{script_file, volumes};

/// What messages call `-`.
const STDIN: &str = "standard input";

/// Reads a file; `-` is standard input, whose files are taken from the working directory.
///
/// # Errors
/// When it cannot be read, or is wrong: with line and field.
pub fn document(path: &Path) -> Result<(Document, PathBuf), Failure> {
    read_with(path, parse)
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
        let bytes = at_most(crate::stdio::stdin(), limits::DOCUMENT_MAX as u64)
            .map_err(|e| Failure::file(format!("cannot read standard input: {e}")))?;
        return Ok((parse(STDIN, &bytes)?, PathBuf::from(".")));
    }
    let shown = path.display();
    // What a shell writes for `<(…)`.
    let is_pipe = std::fs::metadata(path).is_ok_and(|meta| meta.file_type().is_fifo());
    if is_pipe && (path.starts_with("/dev/fd") || path.starts_with("/proc")) {
        let bytes = File::open(path).and_then(|pipe| at_most(pipe, limits::DOCUMENT_MAX as u64));
        let bytes = bytes.map_err(|e| Failure::file(format!("cannot read {shown}: {e}")))?;
        return Ok((parse(&shown.to_string(), &bytes)?, PathBuf::from(".")));
    }
    let file = open(path)
        .map_err(|e| Failure::file(format!("cannot read {shown}: {e}{}", meant(path))))?;
    let bytes = at_most(file, limits::DOCUMENT_MAX as u64)
        .map_err(|e| Failure::file(format!("cannot read {shown}: {e}")))?;
    let directory = match path.parent() {
        Some(p) if !p.as_os_str().is_empty() => p.to_owned(),
        _ => PathBuf::from("."),
    };
    Ok((parse(&shown.to_string(), &bytes)?, directory))
}

/// What may be meant by a path that is no file.
fn meant(path: &Path) -> String {
    let inside = ["job.yaml", "sweep.yaml", "workload.yaml", "agent.yaml"]
        .map(|name| path.join(name))
        .into_iter()
        .find(|file| file.is_file());
    if let Some(file) = inside.or_else(|| near(path)) {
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

/// Reads a job or sweep file with all that it names.
///
/// # Errors
/// As [`document`], and when a file that it names is missing, too large or elsewhere.
pub fn submission(path: &Path) -> Result<Submission, Failure> {
    let (document, directory) = document(path)?;
    resolve_file(document, &directory, path, FileTransfer::InlineIfSmall)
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
    resolve_file(Document::Job(inputs), directory, path, FileTransfer::Upload)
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
) -> Result<Submission, Failure> {
    resolve(document, (directory, directory), Some(path), transfer).map_err(|e| match e {
        ResolveError::Spec(e) => Failure::from(e),
        ResolveError::File(why) => Failure::file(format!("{}: {why}", path.display())),
    })
}

/// A job given on the command line, as the JSON of a file in that directory.
///
/// # Errors
/// When it is wrong.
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
    // Who types a folder means the one that is seen from here, wherever the script lies.
    resolve(document, (directory, Path::new(".")), None, transfer).map_err(|e| match e {
        ResolveError::Spec(e) => Failure::from(e),
        ResolveError::File(why) => Failure::invalid(why),
    })
}

/// Puts it into the namespace to work in, unless the file names one.
pub fn place(submission: &mut Submission, namespace: Option<&Name>) {
    if let Some(namespace) = namespace.filter(|_| submission.spec.namespace.as_str() == "default") {
        submission.spec.namespace = namespace.clone();
    }
}

enum ResolveError {
    Spec(SpecError),
    File(String),
}

fn parse(name: &str, bytes: &[u8]) -> Result<Document, Failure> {
    parse_file(name, bytes).map_err(|e| Failure::from(e).or_next(other_use(name, bytes)))
}

fn file_argument(name: &str) -> String {
    quoted(if name == STDIN { "-" } else { name })
}

/// The command that takes this file, if it is a valid spec of any type.
pub fn command_for(name: &str, bytes: &[u8]) -> Option<String> {
    let file = file_argument(name);
    let command = match parse_file(name, bytes) {
        Ok(Document::Sandbox(_)) => "sandbox create",
        Ok(_) => return Some(format!("prismctl run {file}")),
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
fn other_use(name: &str, bytes: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(bytes);
    let is_named = |noun: &&str| {
        let after = text.split(noun).skip(1);
        let mut after = after.map(|rest| rest.trim_start_matches(['"', '\'', ' ']));
        after.any(|rest| rest.starts_with([':', '=']))
    };
    let is_spec = ["job", "sweep", "sandbox", "workload", "agent", "command"]
        .iter()
        .any(is_named)
        || script_file::has_job_ending(Path::new(name))
        || text.trim().is_empty()
        || text.contains('\0');
    if ["workload", "agent"].iter().any(is_named) {
        return command_for(name, bytes);
    }
    let file = file_argument(name);
    (!is_spec).then(|| {
        format!("to run a script, use a file that starts with #!/bin/bash; to run one task per line: --map {file} -- '{{item}}'")
    })
}

/// Without a file of its own, links are taken to wherever they lead: who typed their names means that. A job file may be somebody else's.
fn resolve(
    mut document: Document,
    (directory, volumes): (&Path, &Path),
    own_file: Option<&Path>,
    transfer: FileTransfer,
) -> Result<Submission, ResolveError> {
    let follows = own_file.is_none();
    if let Document::Sandbox(_) = document {
        let text = "the file defines a sandbox; create it with `prismctl sandbox create FILE`";
        return Err(ResolveError::File(text.to_owned()));
    }
    let folders = open_folders(&mut document, directory)?;
    let large =
        take_large(&mut document, directory, follows, transfer).map_err(ResolveError::File)?;
    let (mut contents, mut times) = (BTreeMap::new(), BTreeMap::new());
    for wanted in document.wanted_files() {
        let size = directory
            .join(&wanted.path)
            .metadata()
            .map_or(0, |meta| meta.len());
        if wanted.field == "map" && size > wanted.max_bytes {
            return Err(ResolveError::File(format!(
                "map: {} is {} MiB, and the limit per job is {} MiB: shorten the lines, split them across jobs, or use an `array` whose tasks look up their own line",
                wanted.path,
                size.div_ceil(1 << 20),
                wanted.max_bytes >> 20
            )));
        }
        let (read, changed) = wanted_file(directory, &wanted, follows).map_err(|e| {
            ResolveError::File(format!(
                "{}: cannot read {}: {e}",
                wanted.field, wanted.path
            ))
        })?;
        times.insert(wanted.path.clone(), changed);
        contents.insert(wanted.path, read);
    }
    let mut submission = document.resolve(contents).map_err(ResolveError::Spec)?;
    volumes::locate(&mut submission, volumes).map_err(ResolveError::File)?;
    crate::project::read(&mut submission, directory, &large, own_file)
        .map_err(ResolveError::File)?;
    let are_compared = !folders.is_empty() || submission.spec.files.len() > 1;
    for folder in folders {
        folder.note_unsent(&submission.spec);
    }
    if transfer == FileTransfer::Upload {
        crate::project::move_files_to_tree(&mut submission, directory, &large)
            .map_err(|why| ResolveError::File(format!("files: {why}")))?;
    }
    // Build tools go by the times of a project. What was written in the document itself is as new as the newest file.
    if let Some(newest) = times.values().max().copied().filter(|_| are_compared) {
        let files = submission.spec.files.iter();
        let changed = files.map(|file| times.get(&file.path).copied().unwrap_or(newest));
        submission.spec.file_times = changed.collect();
    }
    Ok(submission)
}

/// Puts files in the place of patterns and folders.
fn open_folders(
    document: &mut Document,
    directory: &Path,
) -> Result<Vec<SentFolder>, ResolveError> {
    let top = directory.canonicalize().unwrap_or_default();
    for RequiredFile { path, field, .. } in document
        .wanted_files()
        .iter()
        .filter(|file| file.path.contains(['*', '?', '[']) && !top.join(&file.path).exists())
    {
        let as_in_shells = glob::MatchOptions {
            require_literal_leading_dot: true,
            ..glob::MatchOptions::new()
        };
        let found = glob::glob_with(
            &format!(
                "{}/{}",
                glob::Pattern::escape(&top.to_string_lossy()),
                path.strip_suffix("/**").unwrap_or(path)
            ),
            as_in_shells,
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
        document.open_folder(
            path,
            &Vec::from_iter(
                found
                    .iter()
                    .flat_map(|path| path.strip_prefix(&top))
                    .map(|path| path.display().to_string()),
            ),
        );
    }
    let wanted = document.wanted_files();
    let named: BTreeSet<String> = wanted.iter().map(|file| file.path.clone()).collect();
    let mut folders = Vec::new();
    for folder in wanted {
        if !directory.join(&folder.path).is_dir() {
            continue;
        }
        let sent = SentFolder::read(directory, &folder.path, &named).map_err(|e| {
            ResolveError::File(format!(
                "{}: cannot read {}: {e}",
                folder.field, folder.path
            ))
        })?;
        document.open_folder(&folder.path, &sent.files);
        folders.push(sent);
    }
    Ok(folders)
}

/// Removes and returns the `files` that must be uploaded instead of being sent in the request.
fn take_large(
    document: &mut Document,
    directory: &Path,
    follows: bool,
    transfer: FileTransfer,
) -> Result<Vec<String>, String> {
    let mut wanted = document.wanted_files();
    wanted.retain(|file| !file.field.starts_with("map"));
    let bytes: u64 = wanted
        .iter()
        .flat_map(|file| directory.join(&file.path).metadata())
        .map(|meta| meta.len())
        .sum();
    match document {
        Document::Job(draft) | Document::Sweep(draft)
            if transfer == FileTransfer::Upload
                || bytes > limits::CONTENTS_MAX
                || wanted.len() > limits::FILES_MAX =>
        {
            for file in &wanted {
                open_wanted(directory, file, follows)
                    .map_err(|e| format!("{}: cannot read {}: {e}", file.field, file.path))?;
            }
            Ok(draft.take_shared_files())
        }
        _ => Ok(Vec::new()),
    }
}

type LoadedFile = ((u32, Vec<u8>), TimeMs);

/// A file's permission bits and bytes, and when it was changed.
fn wanted_file(
    directory: &Path,
    wanted: &RequiredFile,
    follows: bool,
) -> Result<LoadedFile, String> {
    let file = open_wanted(directory, wanted, follows)?;
    let meta = file.metadata().map_err(|e| e.to_string())?;
    let mode = meta.permissions().mode() & 0o777;
    let ms = meta.mtime() * 1_000 + meta.mtime_nsec() / 1_000_000;
    let bytes = at_most(file, wanted.max_bytes).map_err(|e| e.to_string())?;
    Ok(((mode, bytes), TimeMs(u64::try_from(ms).unwrap_or_default())))
}

fn open_wanted(directory: &Path, wanted: &RequiredFile, follows: bool) -> Result<File, String> {
    let base = directory.canonicalize().map_err(|e| e.to_string())?;
    let path = base.join(&wanted.path);
    let real = path.canonicalize().map_err(|e| {
        let near = near(&path)
            .and_then(|n| n.file_name().map(|f| f.to_string_lossy().into_owned()))
            .map_or(String::new(), |n| format!("; did you mean {n}?"));
        format!("{e}{near}")
    })?;
    if !follows && !real.starts_with(&base) {
        return Err(format!(
            "it points outside {} to {}, and a job file can only upload files inside its own directory: mount it with `volumes`, copy it there, or run the script or command directly with --file {}, which follows links",
            directory.display(),
            real.display(),
            wanted.path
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

/// All of it, unless it is more than so many bytes.
pub(crate) fn at_most(reader: impl Read, max: u64) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.take(max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max {
        return Err(std::io::Error::other(format!(
            "it is larger than {max} bytes"
        )));
    }
    Ok(bytes)
}

/// The file beside a missing one whose name is nearest.
fn near(path: &Path) -> Option<PathBuf> {
    let directory = path
        .parent()
        .filter(|p| !p.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    let wanted = path.file_name()?.to_str()?;
    let names: Vec<String> = std::fs::read_dir(directory)
        .ok()?
        .take(1000)
        .filter_map(|e| e.ok()?.file_name().into_string().ok())
        .collect();
    let found = nearest(wanted, names.iter().map(String::as_str)).filter(|n| *n != wanted)?;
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

    fn refused(path: &Path) -> String {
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
    fn wrong_files_say_what_and_the_nearest() {
        let dir = tempfile::tempdir().unwrap();
        let base = dir.path();
        put(base, "in.txt", "");
        put(
            base,
            "job.yaml",
            "job: a\ncommand: [cat]\nfiles: [im.txt]\n",
        );
        assert!(refused(&base.join("job.yml")).contains("did you mean"));
        assert!(refused(&base.join("job.yaml")).contains("did you mean in.txt?"));
        assert!(refused(base).contains("it is a directory"));
        assert!(refused(Path::new("/dev/zero")).contains("not a regular file"));
        std::os::unix::fs::symlink("/etc/hostname", base.join("link")).unwrap();
        let path = put(base, "link.yaml", "job: a\ncommand: [cat]\nfiles: [link]\n");
        assert!(refused(&path).contains("points outside"));
        let path = put(base, "box.yaml", "sandbox: box\n");
        assert!(refused(&path).contains("prismctl sandbox create"));
        let path = put(base, "bad.yaml", "job: a\ncomand: [cat]\n");
        let text = refused(&path);
        assert!(
            text.contains("bad.yaml:2") && text.contains("command"),
            "{text}"
        );
    }
}
