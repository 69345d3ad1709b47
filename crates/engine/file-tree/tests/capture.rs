//! Captures of trees that keep changing.

use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use prism_file_tree::{Capture, CaptureMode, OwnerMap, export_tar, import_tar};

use crate::support::{Fixture, Mapping, settle};

fn begin(fixture: &Fixture, mode: CaptureMode) -> Capture {
    Capture::begin(fixture.tree("from"), &fixture.path("spool"), mode).unwrap()
}

/// Returns the contents of the spooled files.
fn finish(capture: &mut Capture) -> String {
    capture
        .finish(Instant::now() + Duration::from_secs(600))
        .unwrap();
    let spooled = capture
        .entries()
        .iter()
        .filter(|entry| capture.is_spooled(entry));
    spooled
        .map(|entry| io::read_to_string(capture.open(entry).unwrap().unwrap()).unwrap())
        .collect()
}

#[test]
fn a_full_capture_holds_the_tree_as_it_was_when_frozen() {
    let fixture = Fixture::varied();
    let mut capture = begin(&fixture, CaptureMode::Full);
    fixture.sh("seq 5 9000 >a/b/big; mv a z");
    capture.catch_up().unwrap();
    fixture
        .sh("truncate -s 2M sparse; truncate -s 5M sparse; echo 1 >>sparse; rm zero; echo n >new");
    finish(&mut capture);
    let frozen = fixture.describe("from");
    fixture.sh("echo later >a.txt; rm -r z");
    let mut archive = Vec::new();
    export_tar(&capture, &mut archive, &mut |_| {}).unwrap();
    import_tar(
        &mut archive.as_slice(),
        &fixture.path("to"),
        OwnerMap::current(),
        &mut |_| {},
    )
    .unwrap();
    assert_eq!(fixture.describe("to"), frozen);
}

#[test]
fn only_files_that_the_consumer_lacks_are_spooled() {
    let fixture =
        Fixture::new("mkdir a b; echo missed >a/f; echo moved >b/f; echo cold >c; echo old >d");
    if rustix::fs::statfs(fixture.path("from")).unwrap().f_type == 0x0102_1994 {
        prism_test_kit::skip_optional!("all files on tmpfs are spooled");
    }
    settle();
    let mut capture = begin(&fixture, CaptureMode::Changes);
    fixture.sh("mv a away");
    assert!(capture.open(&capture.entries()[2]).unwrap().is_none());
    fixture.sh("mv away a; mv b b2; echo new >d");
    capture.catch_up().unwrap();
    assert_eq!(finish(&mut capture), "missed\nmoved\nnew\n");
}

#[test]
fn a_write_to_a_dirty_mapped_page_is_captured() {
    let fixture = Fixture::new("echo 0 >f");
    let Some(mut mapping) = Mapping::new(fixture.path("from/f")) else {
        prism_test_kit::skip!("needs python3");
    };
    mapping.store(b'1');
    settle();
    let mut capture = begin(&fixture, CaptureMode::Changes);
    mapping.store(b'2');
    capture.catch_up().unwrap();
    mapping.store(b'3');
    assert_eq!(finish(&mut capture), "3\n");
}

#[test]
fn a_missed_deadline_fails_and_leaves_no_spool() {
    let fixture = Fixture::new("echo x >f");
    let error = begin(&fixture, CaptureMode::Full)
        .finish(Instant::now())
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::TimedOut);
    assert!(!fixture.path("spool").exists());
}
