//! Tests of the `outputs::reuse` module.

use std::fs;
use std::path::PathBuf;

use prism_fs::replace;
use prism_protocol::Stream;
use prism_spec::{Manifest, ManifestEntry};
use prism_types::{Digest, JobId, NodeId, TaskRef, TimeMs};
use prism_worker::Config;
use prism_worker::internals::{check_outputs, link_outputs, segment_name, task_logs};

struct NodeFiles {
    _dir: tempfile::TempDir,
    config: Config,
}

fn task(job: u64, index: u32, attempt: u32) -> TaskRef {
    let job = JobId::new(job, 1);
    TaskRef {
        job,
        index,
        attempt,
    }
}

impl NodeFiles {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let name = "node".parse().unwrap();
        let config = Config::new(NodeId::new(1, 1), name, dir.path().to_owned());
        Self { _dir: dir, config }
    }

    fn kept(&self, task: TaskRef) -> PathBuf {
        self.config.data_dir.join(format!("kept/{}", task.job))
    }

    fn log(&self, task: TaskRef) -> PathBuf {
        task_logs(&self.config.data_dir, task).join(segment_name(Stream::Stdout, 0))
    }

    /// Saves one output file and a log, and returns the file's path.
    fn save(&self, task: TaskRef, content: &str, refused: &[&str]) -> PathBuf {
        let sha256 = Digest::of(content.as_bytes()).to_string();
        let file = self.kept(task).join("files").join(&sha256);
        let manifest = Manifest {
            entries: vec![ManifestEntry {
                path: "out".into(),
                sha256: Some(sha256),
                size: content.len() as u64,
                modified: TimeMs(task.index.into()),
                ..ManifestEntry::default()
            }],
            refused: refused.iter().map(ToString::to_string).collect(),
            ..Manifest::default()
        };
        let name = format!("{}.{}.json", task.index, task.attempt);
        replace(&file, content.as_bytes()).unwrap();
        replace(&self.kept(task).join(name), &manifest.to_bytes()).unwrap();
        replace(&self.log(task), b"printed").unwrap();
        file
    }

    fn digest(&self, task: TaskRef) -> Option<Digest> {
        check_outputs(&self.config, &[task])[0]
    }
}

#[test]
fn the_digest_covers_content_but_not_times() {
    let node = NodeFiles::new();
    let [one, equal, other] = [(1, "a"), (2, "a"), (3, "b")].map(|(index, content)| {
        node.save(task(1, index, 1), content, &[]);
        node.digest(task(1, index, 1)).unwrap()
    });
    assert_eq!(one, equal);
    assert_ne!(one, other);
}

#[test]
fn outputs_that_are_not_whole_are_neither_reported_nor_linked() {
    let node = NodeFiles::new();
    fs::remove_file(node.save(task(1, 0, 1), "deleted", &[])).unwrap();
    fs::write(node.save(task(1, 1, 1), "truncated", &[]), "t").unwrap();
    node.save(task(1, 2, 1), "refused", &["too large"]);
    node.save(task(1, 3, 2), "another attempt", &[]);
    for index in 0..4 {
        let (from, to) = (task(1, index, 1), task(2, index, 1));
        assert_eq!(node.digest(from), None);
        let linked = link_outputs(&node.config, to.job, &[(index, from)], true);
        assert_eq!(linked.unwrap(), [false]);
        assert!(!node.kept(to).exists() && !node.log(to).exists());
    }
}

#[test]
fn linked_outputs_and_logs_outlive_the_earlier_job() {
    let (node, from, to) = (NodeFiles::new(), task(1, 3, 2), task(2, 5, 1));
    node.save(from, "model", &[]);
    let digest = node.digest(from).unwrap();
    for _repeated in 0..2 {
        let linked = link_outputs(&node.config, to.job, &[(to.index, from)], true);
        assert_eq!(linked.unwrap(), [true]);
    }
    fs::remove_dir_all(node.kept(from)).unwrap();
    fs::remove_file(node.log(from)).unwrap();
    assert_eq!(node.digest(to), Some(digest));
    assert_eq!(fs::read(node.log(to)).unwrap(), b"printed");
}

#[test]
fn a_task_without_outputs_or_logs_is_still_reused() {
    let (node, to) = (NodeFiles::new(), task(2, 0, 1));
    let linked = link_outputs(&node.config, to.job, &[(0, task(1, 0, 1))], false);
    assert_eq!(linked.unwrap(), [true]);
}
