//! Tests the settings of repositories.

use super::*;

#[test]
fn locations_are_parsed() {
    for (text, expected) in [
        ("/srv/b/", Some("node://here/srv/b")),
        ("node://w1", Some("node://w1")),
        ("node://w1/srv", Some("node://w1/srv")),
        ("s3://b/prefix", Some("s3://b/prefix")),
        ("https://key:secret@s3.example/b", None),
        ("relative", None),
        ("node:///srv", None),
        ("s3://", None),
    ] {
        let parsed = RepositoryLocation::parse(text, &name("here"));
        assert_eq!(
            parsed.ok().map(|it| it.to_string()).as_deref(),
            expected,
            "{text}"
        );
    }
}

#[test]
fn older_data_formats_refuse_repositories() {
    assert_eq!(
        World::new(0, 0).err(put_repository("main")).reason,
        Reason::WrongState
    );
}

#[test]
fn the_first_repository_stays_the_default() {
    let mut w = world();
    w.ok(put_repository("extra"));
    w.ok(put_repository("main"));
    assert_eq!(w.state.find_repository(None).unwrap().name, name("main"));
}

#[test]
fn a_repository_in_use_cannot_be_removed() {
    let mut busy = world();
    start_backup(&mut busy);
    for mut w in [scheduled(), busy] {
        assert_eq!(
            w.err(BackupCommand::RemoveRepository(name("main"))).reason,
            Reason::Conflict
        );
    }
}

#[test]
fn removing_a_repository_removes_its_secret_and_catalog() {
    let mut w = world();
    back_up(&mut w);
    w.ok(BackupCommand::RemoveRepository(name("main")));
    w.check();
    assert_eq!(w.state.secrets().count() + w.state.backups().count(), 0);
}

#[test]
fn a_listing_of_older_settings_does_not_count() {
    let mut w = world();
    let updated = w.state.find_repository(None).unwrap().updated;
    w.ok(put_repository("main"));
    w.ok(BackupCommand::RepositoryListed(name("main"), updated));
    assert!(!w.state.find_repository(None).unwrap().is_listed);
}
