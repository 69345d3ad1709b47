//! Changes to a watched directory, and the cost of finding them.

use std::fs;
use std::path::Path;

use crate::fixture::{Python, SavedDirectory};

fn watched_within(parent: &Path, files: usize, ignore: &[&str]) -> SavedDirectory {
    let mut saved = SavedDirectory::within(parent);
    let ignore = Vec::from_iter(ignore.iter().map(|pattern| pattern.to_string()));
    saved.directory.select(ignore, None).unwrap();
    saved.fill(files, 50);
    saved.end_step().unwrap();
    assert_eq!(saved.step_cost(), 0);
    saved
}

fn watched(files: usize) -> SavedDirectory {
    watched_within(&std::env::temp_dir(), files, &["ignored/"])
}

/// Ends a step, and reads a file of the version that it saves.
fn saved_text(saved: &mut SavedDirectory, path: &str) -> String {
    let version = saved.end_step().expect("no change was found");
    fs::read_to_string(saved.copy_of(version).join(path)).unwrap()
}

#[test]
fn a_step_examines_the_same_entries_beside_100_and_1000_files() {
    let costs = [100, 1000].map(|files| {
        let mut saved = watched(files);
        saved.write("d0/1", "edited");
        let edit = saved.step_cost();
        saved.write("d1/new", "new");
        [edit, saved.step_cost(), saved.step_cost()]
    });
    // The check and the capture each examine the file, and the directory of a new one.
    assert_eq!(costs, [[2, 4, 0]; 2]);
}

#[test]
fn a_mapping_that_outlives_its_descriptor_is_followed_on_disk_and_in_memory() {
    for parent in [std::env::temp_dir(), "/dev/shm".into()] {
        let mut saved = watched_within(&parent, 50, &[]);
        let mut python = Python::start(&saved.path);
        python.run("page = map_file('d0/1')");
        assert!(saved.end_step().is_none());
        for value in ["a", "b", "c"] {
            python.run(&format!("page[0] = b'{value}'"));
            assert_eq!(saved_text(&mut saved, "d0/1"), value);
            assert_eq!(saved.step_cost(), 1);
        }
    }
}

#[test]
fn a_write_through_a_deleted_hard_link_is_saved() {
    let mut saved = watched(50);
    let mut python = Python::start(&saved.path);
    python.run("os.mkdir('ignored'); os.link('d0/1', 'ignored/link')");
    python.run("held = os.open('ignored/link', os.O_PATH); os.system('rm -r ignored')");
    saved.end_step();
    python.run("open(f'/proc/self/fd/{held}', 'w').write('late')");
    assert_eq!(saved_text(&mut saved, "d0/1"), "late");
}

#[test]
fn a_file_keeps_its_content_when_its_first_name_is_deleted() {
    let mut saved = watched(50);
    fs::hard_link(saved.path.join("d0/1"), saved.path.join("z")).unwrap();
    saved.end_step().unwrap();
    fs::rename(saved.path.join("d0"), saved.path.join("ignored")).unwrap();
    assert_eq!(saved_text(&mut saved, "z"), "1");
}

#[test]
fn a_renamed_directory_is_watched_under_its_new_name() {
    let mut saved = watched(100);
    fs::rename(saved.path.join("d0"), saved.path.join("d1/moved")).unwrap();
    saved.end_step().unwrap();
    saved.write("d1/moved/1", "edited");
    assert_eq!(saved_text(&mut saved, "d1/moved/1"), "edited");
}

#[test]
fn a_write_after_an_overflow_of_the_queue_is_saved() {
    let mut saved = watched(50);
    let limit = fs::read_to_string("/proc/sys/fs/inotify/max_queued_events").unwrap();
    let events = limit.trim().parse::<usize>().unwrap().min(1 << 17);
    let (first, second) = (saved.path.join("d0/1"), saved.path.join("d0/other"));
    for _ in 0..=events / 4 {
        fs::rename(&first, &second).unwrap();
        fs::rename(&second, &first).unwrap();
    }
    saved.write("d0/2", "late");
    assert_eq!(saved_text(&mut saved, "d0/2"), "late");
}

#[test]
fn a_change_outlasts_a_capture_that_is_not_committed() {
    let mut saved = watched(50);
    saved.write("d0/1", "edited");
    drop(saved.directory.capture().unwrap().unwrap());
    assert_eq!(saved_text(&mut saved, "d0/1"), "edited");
}

#[test]
fn a_check_between_a_capture_and_its_commit_hides_no_change() {
    let mut saved = watched(50);
    saved.write("new", "1");
    let capture = saved.directory.capture().unwrap().unwrap();
    fs::remove_file(saved.path.join("new")).unwrap();
    assert!(!saved.directory.has_changed());
    saved.directory.committed(capture);
    assert!(saved.directory.has_changed());
}

#[test]
fn files_that_were_only_read_stop_costing_anything() {
    let mut saved = watched(100);
    for n in 0..50 {
        fs::read(saved.path.join(format!("d0/{n}"))).unwrap();
    }
    let costs = Vec::from_iter((0..20).map(|_| saved.step_cost()));
    assert_eq!((costs[0], costs[19]), (50, 0));
}

#[test]
fn a_watched_directory_still_warns_of_a_fifo() {
    let mut saved = watched(50);
    Python::start(&saved.path).run("os.mkfifo('d0/pipe')");
    saved.end_step();
    let warnings = saved.directory.unsaved_files().unwrap();
    assert!(warnings[0].starts_with("/agent/d0/pipe "), "{warnings:?}");
}
