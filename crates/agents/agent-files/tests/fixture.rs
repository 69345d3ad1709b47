//! A directory with a local store, and a Python process that changes it.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use prism_agent_blobs::ObjectId;
use prism_agent_files::{AgentDirectory, BlobClient, BlobRef, DirectoryOptions};
use tempfile::TempDir;

pub struct SavedDirectory {
    pub root: TempDir,
    pub path: PathBuf,
    pub blobs: BlobClient,
    pub directory: AgentDirectory,
}

pub fn options(path: &Path) -> DirectoryOptions {
    DirectoryOptions {
        path: path.to_owned(),
        owner: None,
        users: None,
    }
}

/// Bytes in which no chunk repeats.
pub fn noise(length: usize) -> Vec<u8> {
    let blocks = (0_u32..).flat_map(|n| ObjectId::of(&n.to_le_bytes()).0);
    blocks.take(length).collect()
}

impl SavedDirectory {
    pub fn new() -> Self {
        Self::within(&std::env::temp_dir())
    }

    pub fn within(parent: &Path) -> Self {
        let root = tempfile::tempdir_in(parent).unwrap();
        let (path, blobs) = (
            root.path().join("agent"),
            BlobClient::local(root.path().join("objects")),
        );
        let directory = AgentDirectory::restore(options(&path), None, &blobs).unwrap();
        Self {
            root,
            path,
            blobs,
            directory,
        }
    }

    pub fn write(&self, name: &str, data: impl AsRef<[u8]>) {
        std::fs::write(self.path.join(name), data).unwrap();
    }

    /// Writes `count` files, in directories of `width`.
    pub fn fill(&self, count: usize, width: usize) {
        for n in 0..count {
            std::fs::create_dir_all(self.path.join(format!("d{}", n / width))).unwrap();
            self.write(&format!("d{}/{n}", n / width), n.to_string());
        }
    }

    /// Ends a step as the host does. Returns the new version, if there is one.
    pub fn end_step(&mut self) -> Option<BlobRef> {
        if !self.directory.has_changed() {
            if self.directory.is_worth_a_capture() {
                assert!(self.directory.capture().unwrap().is_none());
            }
            return None;
        }
        let capture = self.directory.capture().unwrap()?;
        let version = capture.upload(&self.blobs).unwrap();
        self.directory.committed(capture);
        Some(version)
    }

    /// The number of entries that the end of a step examines.
    pub fn step_cost(&mut self) -> u64 {
        let before = self.directory.examined_entries();
        self.end_step();
        self.directory.examined_entries() - before
    }

    pub fn save(&mut self) -> BlobRef {
        let capture = self
            .directory
            .capture()
            .unwrap()
            .expect("no change was found");
        let version = capture.upload(&self.blobs).unwrap();
        self.directory.committed(capture);
        version
    }

    /// Restores a version beside the directory.
    pub fn copy_of(&self, version: BlobRef) -> PathBuf {
        let path = self.root.path().join("copy");
        AgentDirectory::restore(options(&path), Some(version), &self.blobs).unwrap();
        path
    }

    pub fn stored_bytes(&self) -> u64 {
        let files = self.root.path().join("objects").read_dir().unwrap();
        files
            .map(|file| file.unwrap().metadata().unwrap().len())
            .sum()
    }
}

/// `map_file` maps a file's first byte and closes the descriptor, which Python's `mmap` would keep.
const INTERPRETER: &str = "
import ctypes, mmap, os, sqlite3, sys
def map_file(path):
    libc, descriptor = ctypes.CDLL(None), os.open(path, os.O_RDWR)
    libc.mmap.restype = ctypes.POINTER(ctypes.c_char)
    page = libc.mmap(None, 1, mmap.PROT_WRITE, mmap.MAP_SHARED, descriptor, 0)
    os.close(descriptor)
    return page
for line in sys.stdin: exec(line); print(flush=True)
";

/// Keeps its files open and mapped between statements.
pub struct Python(Child);

impl Python {
    pub fn start(dir: &Path) -> Self {
        let mut command = Command::new("python3");
        command.args(["-c", INTERPRETER]).current_dir(dir);
        Self(
            command
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap(),
        )
    }

    pub fn run(&mut self, statement: &str) {
        writeln!(self.0.stdin.as_mut().unwrap(), "{statement}").unwrap();
        let reply = BufReader::new(self.0.stdout.as_mut().unwrap())
            .lines()
            .next();
        assert!(reply.is_some(), "{statement}");
    }
}

impl Drop for Python {
    fn drop(&mut self) {
        let _ = self.0.wait();
    }
}
