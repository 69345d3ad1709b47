//! Tests of the `journal` module.

use std::fs;
use std::path::{Path, PathBuf};

use prism_worker::internals::{Journal, START};

fn filled(dir: &Path) -> PathBuf {
    let path = dir.join("journal");
    let (mut journal, old) = Journal::open::<String>(&path).unwrap();
    assert!(old.is_empty());
    for word in ["one", "two", "three"] {
        journal.add(&word).unwrap();
    }
    path
}

#[test]
fn a_newer_version_s_file_is_refused_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let path = filled(dir.path());
    let mut bytes = fs::read(&path).unwrap();
    bytes[7] = b'3';
    fs::write(&path, &bytes).unwrap();
    let why = Journal::open::<String>(&path).unwrap_err().to_string();
    assert!(why.contains("a newer version wrote it (prismwj3)"), "{why}");
    assert_eq!(fs::read(&path).unwrap(), bytes, "it is left as it is");
}

#[test]
fn records_come_back_in_order_and_more_can_be_added() {
    let dir = tempfile::tempdir().unwrap();
    let path = filled(dir.path());
    let (mut journal, records) = Journal::open::<String>(&path).unwrap();
    assert_eq!(records, ["one", "two", "three"]);
    journal.add(&"four").unwrap();
    journal.rewrite(&["three", "four"]).unwrap();
    journal.add(&"five").unwrap();
    let (_, records) = Journal::open::<String>(&path).unwrap();
    assert_eq!(records, ["three", "four", "five"]);
}

#[test]
fn cut_anywhere_it_is_a_shorter_journal_and_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let whole = fs::read(filled(dir.path())).unwrap();
    for cut in 0..whole.len() {
        let path = dir.path().join("cut");
        fs::write(&path, &whole[..cut]).unwrap();
        let (mut journal, records) = Journal::open::<String>(&path).unwrap();
        let all = ["one", "two", "three"];
        assert_eq!(records, all[..records.len()], "cut at {cut}");
        journal.add(&"next").unwrap();
        let (_, again) = Journal::open::<String>(&path).unwrap();
        assert_eq!(again.len(), records.len() + 1, "cut at {cut}");
    }
}

#[test]
fn a_flipped_bit_anywhere_is_refused_with_its_place() {
    let dir = tempfile::tempdir().unwrap();
    let whole = fs::read(filled(dir.path())).unwrap();
    for at in 0..whole.len() {
        let path = dir.path().join("flipped");
        let mut bytes = whole.clone();
        bytes[at] ^= 0x10;
        fs::write(&path, &bytes).unwrap();
        let error = Journal::open::<String>(&path).unwrap_err().to_string();
        assert!(error.contains("is damaged at byte "), "{at}: {error}");
        assert_eq!(fs::read(&path).unwrap(), bytes, "left as it is");
    }
}

#[test]
fn of_an_earlier_boot_all_counts_that_came_to_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let path = filled(dir.path());
    let mut bytes = fs::read(&path).unwrap();
    bytes[8..44].fill(b'x');
    let sum = crc32fast::hash(&bytes[..44]).to_le_bytes();
    bytes[44..START].copy_from_slice(&sum);
    let mut torn = bytes.clone();
    torn[bytes.len() - 3..].fill(0);
    for (bytes, whole) in [(bytes, 3), (torn, 2)] {
        fs::write(&path, bytes).unwrap();
        let (journal, records) = Journal::open::<String>(&path).unwrap();
        assert_eq!(records, ["one", "two", "three"][..whole]);
        assert!(journal.is_of_earlier_boot());
    }
}
