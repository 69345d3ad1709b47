//! What survives a save and a restore, and what is refused.

use std::fs::{self, File};

use prism_agent_blobs::{EntryKind, FileContent, Manifest, ManifestEntry, ObjectId};
use prism_agent_files::{AgentDirectory, CheckpointError};

use crate::fixture::{Python, SavedDirectory, options};

#[test]
fn modes_times_links_holes_and_odd_names_survive() {
    let mut saved = SavedDirectory::new();
    saved.write("../outside", "private");
    let mut python = Python::start(&saved.path);
    python.run(r"os.makedirs('d/empty'); open(b'd/\xff\n', 'w').write('x'); open('d.e', 'w')");
    python
        .run(r"os.link(b'd/\xff\n', 'hard'); os.chmod('hard', 0o4511); os.chmod('d/empty', 0o500)");
    python.run("os.symlink('../outside', 'link'); os.symlink('..', 'up'); os.mkfifo('fifo')");
    python.run("os.pwrite(os.open('sparse', os.O_CREAT | os.O_RDWR), b'end', 1 << 24)");
    python.run("os.utime('d', ns=(0, 1234567891)); os.makedirs('n/' * 200)");
    let version = saved.save();
    let outside = format!("objects/{}", ObjectId::of(b"private"));
    assert!(!saved.root.path().join(outside).exists());
    let mut copy = Python::start(&saved.copy_of(version));
    for fact in [
        r"os.path.samefile(b'd/\xff\n', 'hard') and open('hard').read() == 'x'",
        "os.stat('hard').st_mode == 0o100511 and os.stat('d/empty').st_mode == 0o40500",
        "os.readlink('link') == '../outside' and not os.path.exists('fifo')",
        "open('sparse', 'rb').read() == bytes(1 << 24) + b'end'",
        "os.stat('sparse').st_blocks < 1000 and os.stat('d.e').st_size == 0",
        "os.stat('d').st_mtime_ns == 1234567891 and os.path.isdir('n/' * 200)",
    ] {
        copy.run(&format!("assert {fact}"));
    }
}

#[test]
fn a_restore_discards_uncommitted_changes() {
    let mut saved = SavedDirectory::new();
    saved.write("a", "1");
    let version = saved.save();
    saved.write("a", "2");
    saved.write("b", "2");
    AgentDirectory::restore(options(&saved.path), Some(version), &saved.blobs).unwrap();
    assert_eq!(fs::read(saved.path.join("a")).unwrap(), b"1");
    assert!(!saved.path.join("b").exists());
}

#[test]
fn directories_beyond_the_limits_are_refused() {
    for statement in [
        "os.truncate('a', (1 << 30) + 1)",
        "for n in range(20000): os.link('a', str(n))",
        "for n in range(30): os.mkdir('d' * 200); os.chdir('d' * 200)",
    ] {
        let mut saved = SavedDirectory::new();
        File::create(saved.path.join("a")).unwrap();
        Python::start(&saved.path).run(statement);
        assert!(saved.directory.has_changed());
        let error = saved.directory.capture().unwrap_err();
        assert!(matches!(error, CheckpointError::Limit(_)), "{error}");
    }
}

#[test]
fn a_damaged_chunk_is_reported_with_its_file() {
    let mut saved = SavedDirectory::new();
    saved.write("a", "1");
    saved.write("notes.txt", "2");
    let version = saved.save();
    saved.write(&format!("../objects/{}", ObjectId::of(b"2")), "3");
    let error =
        AgentDirectory::restore(options(&saved.path), Some(version), &saved.blobs).unwrap_err();
    assert!(
        error.is_lost() && error.to_string().contains("notes.txt"),
        "{error}"
    );
}

#[test]
fn malformed_manifests_are_refused() {
    let entry = |path: &str, kind| ManifestEntry {
        path: path.into(),
        mode: 0o700,
        modified: (0, 0),
        kind,
    };
    let dir = |path| entry(path, EntryKind::Directory);
    let link = || entry("a", EntryKind::Symlink("..".into()));
    let file = |size| {
        entry(
            "a",
            EntryKind::File(FileContent {
                size,
                chunks: Vec::new(),
            }),
        )
    };
    for entries in [
        vec![dir("..")],
        vec![dir("/a")],
        vec![dir("a\0")],
        vec![dir("a"), dir("a//b")],
        vec![dir("b"), dir("a")],
        vec![link(), dir("a")],
        vec![link(), dir("a/b")],
        vec![link(), entry("b", EntryKind::HardLink(0))],
        vec![file(1)],
        vec![file(u64::MAX)],
        vec![ManifestEntry {
            mode: 0o4755,
            ..file(0)
        }],
    ] {
        let manifest = Manifest { entries };
        assert!(
            Manifest::decode(&manifest.encode()).is_err(),
            "{manifest:?}"
        );
    }
}
