//! Selects which files of a directory are uploaded with a job.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;

use prism_spec::{JobSpec, limits};

use crate::output::text::quoted;
use crate::volumes::{in_place, is_kubelets};

/// What tools keep beside a project and can make again, and a file system in its top folder.
const LEFT_OUT: &[&str] = &[".git", ".venv", "__pycache__", "lost+found", "node_modules"];
/// Most folders that a note names.
const NAMED: usize = 10;

/// What is in one, by paths from the job's directory.
#[derive(Default)]
pub struct SentFolder {
    name: String,
    /// What is sent, in order.
    pub files: Vec<String>,
    left_out: Vec<String>,
    empty: Vec<String>,
}

impl SentFolder {
    /// Lists it. A folder in it that is `named` comes by its own name.
    ///
    /// # Errors
    /// When it cannot be read, or has no files or too many.
    pub fn read(directory: &Path, folder: &str, named: &BTreeSet<String>) -> Result<Self, String> {
        let mut found = Self {
            name: folder.to_owned(),
            ..Self::default()
        };
        let mut folders = vec![folder.to_owned()];
        while let Some(folder) = folders.pop() {
            let unread = |e: std::io::Error| match folder == found.name {
                true => e.to_string(),
                false => format!("{folder}: {e}"),
            };
            for entry in std::fs::read_dir(directory.join(&folder)).map_err(unread)? {
                let name = entry.map_err(unread)?.file_name();
                let name = name
                    .to_str()
                    .ok_or_else(|| format!("the name {} is not UTF-8", name.display()))?;
                let path = format!("{folder}/{name}");
                let at = directory.join(&path);
                // A link that leads nowhere is an editor's lock, or of no use elsewhere either.
                let Ok(meta) = at.metadata() else { continue };
                let is_loop = || {
                    let (real, above) = (at.canonicalize(), directory.join(&folder).canonicalize());
                    real.is_ok_and(|real| above.is_ok_and(|above| above.starts_with(real)))
                };
                if !meta.is_dir() {
                    found.files.push(path);
                } else if named.contains(&path) || is_loop() || is_kubelets(&at) {
                    // It comes by its own name, or is there already.
                } else if LEFT_OUT.contains(&name) {
                    found.left_out.push(path);
                } else if std::fs::read_dir(&at).is_ok_and(|mut all| all.next().is_none()) {
                    found.empty.push(path);
                } else {
                    folders.push(path);
                }
                if found.files.len() > limits::TREE_FILES_MAX {
                    let most = limits::TREE_FILES_MAX;
                    return Err(format!(
                        "it has more than {most} files: list only those the job needs, mount the directory with `volumes`, or put it in an image"
                    ));
                }
            }
        }
        for paths in [&mut found.files, &mut found.left_out, &mut found.empty] {
            paths.sort();
        }
        match found.files.is_empty() {
            true => Err(format!(
                "it has no files; to let tasks write there, mount it with --volume {} (`volumes` in a job file)",
                quoted(&in_place(folder))
            )),
            false => Ok(found),
        }
    }

    /// Says what of it the job's tasks will not find.
    pub fn note_unsent(mut self, spec: &JobSpec) {
        for paths in [&mut self.left_out, &mut self.empty] {
            paths.retain(|path| !spec.provides_path(path));
        }
        if !self.left_out.is_empty() {
            self.note(&self.left_out, "list them in `files` to upload them");
        }
        if let Some(first) = self.empty.first() {
            let volume = quoted(&in_place(first));
            let why = format!(
                "empty directories are skipped: create them in the task, or keep the files written there with --volume {volume}"
            );
            self.note(&self.empty, &why);
        }
    }

    fn note(&self, paths: &[String], why: &str) {
        let (named, others) = paths.split_at(paths.len().min(NAMED));
        let more = match others.len() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let (folder, named) = (&self.name, named.join(", "));
        // Whoever reads nothing there has lost nothing by it.
        let _ = writeln!(
            crate::stdio::stderr(),
            "not uploaded with {folder}: {named}{more}; {why}"
        );
    }
}
