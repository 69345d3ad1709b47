//! Plants backups that cannot be trusted, and expects the checker to report them.

use prism_chaos::archive::BackupViolation::{NewBackupDamaged, Unmarked, WrongFiles};
use prism_chaos::archive::RestoreOutcome::{self, Corrupted, Failed, Version};
use prism_chaos::archive::{RestoreTrial, files_of, version_of};

fn failed() -> RestoreOutcome {
    Failed("damaged".to_owned())
}

fn trial(is_new: bool, is_marked: bool, outcome: RestoreOutcome) -> RestoreTrial {
    RestoreTrial {
        version: Some(1),
        is_new,
        is_marked,
        outcome,
    }
}

#[test]
fn only_the_exact_files_of_a_version_are_recognised() {
    let mut files = files_of(7);
    assert_eq!(version_of(&files), Some(7));
    files.insert("own".to_owned(), files_of(6)["own"].clone());
    assert_eq!(version_of(&files), None);
    let mut files = files_of(7);
    files.remove("shared");
    assert_eq!(version_of(&files), None);
}

#[test]
fn an_earlier_backup_may_fail_only_if_it_is_marked() {
    assert_eq!(trial(false, true, failed()).check(), Ok(()));
    assert_eq!(
        trial(false, false, failed()).check(),
        Err(Unmarked("damaged".to_owned()))
    );
}

#[test]
fn a_marked_backup_may_have_been_repaired() {
    assert_eq!(trial(false, true, Version(1)).check(), Ok(()));
}

#[test]
fn a_new_backup_must_restore_and_be_unmarked() {
    assert_eq!(trial(true, false, Version(1)).check(), Ok(()));
    for (is_marked, outcome) in [(false, failed()), (true, failed()), (true, Version(1))] {
        let result = trial(true, is_marked, outcome.clone()).check();
        assert_eq!(result, Err(NewBackupDamaged(outcome)));
    }
}

#[test]
fn a_mark_does_not_excuse_wrong_files() {
    for outcome in [Corrupted, Version(2)] {
        let result = trial(false, true, outcome.clone()).check();
        assert_eq!(result, Err(WrongFiles(outcome)));
    }
}
