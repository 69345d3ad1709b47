//! Reports about a run's files.

use crate::world::*;

#[test]
fn only_the_partly_saved_attempt_needs_a_decision_after_a_crash() {
    let (mut w, a) = running();
    let writer = || begin_with("x", A::Local, |b| b.on_crash = OnCrash::Retry);
    w.call(a, writer());
    w.call(a, P::Files(FileReport::PartlySaved("x".into())));
    w.end(a, crash());
    assert_eq!(w.reason(a), AgentReason::UnknownOutcome);
    w.run(resume(a, Some(Resolution::Retry)));
    w.start(a);
    w.call(a, writer());
    w.end(a, crash());
    assert_eq!(w.state(a), AgentState::Pending);
}

#[test]
fn warnings_are_bounded_and_last_until_an_upgrade() {
    let (mut w, a) = running();
    for n in (0..30).chain([29]) {
        let warning = Text::from(format!("file\n{n}"));
        w.call(a, P::Files(FileReport::Warnings(vec![warning])));
    }
    assert!(w.changes.is_empty());
    assert_eq!(w.agent(a).warnings().len(), 20);
    assert_eq!(&*w.agent(a).warnings()[19], "file 29");
    w.run(upgrade(a));
    assert_eq!(w.agent(a).files, None);
}

#[test]
fn a_namespace_counts_the_latest_size_of_each_directory() {
    let (mut w, a) = running();
    let b = w.launch("b");
    for (id, bytes) in [(a, 100), (b, 20), (a, 3)] {
        w.call(
            id,
            P::Files(FileReport::Size {
                bytes,
                exceeds_quota: false,
            }),
        );
    }
    assert_eq!(w.table.directory_bytes(&namespace()), 23);
    w.verify();
}
