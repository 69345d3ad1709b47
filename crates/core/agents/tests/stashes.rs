//! Stashes and archives.

use crate::world::*;

#[test]
fn a_stash_drops_only_its_own_finished_steps() {
    let (mut w, a) = running();
    w.call(a, stash("f/g", 1));
    for name in ["f", "f/x", "f/g/x", "f/kept", "ff/x"] {
        w.local(a, name);
    }
    w.act(a, "f/open", receive(None));
    let mut new = new_stash("f", 1);
    new.keep.push("f/kept".into());
    w.call(a, P::Stash(new));
    let names: Vec<_> = w.table.steps(a).map(|step| &*step.name).collect();
    assert_eq!(names, ["f", "f/kept", "f/open", "ff/x"]);
    assert_eq!(w.table.stashes(a).count(), 1);
}

#[test]
fn effect_keys_never_repeat_across_stashes() {
    let (mut w, a) = running();
    let mut keys = std::collections::BTreeSet::new();
    for (fiber, number) in [("f", 1), ("", 1), ("f", 1), ("f", 2)] {
        assert!(keys.insert(w.local(a, "f/x").effect_key));
        w.call(a, stash(fiber, number));
    }
}

#[test]
fn requests_from_before_a_stash_change_nothing() {
    let (mut w, a) = running();
    let late = begin_with("x", A::Local, |b| b.stash = Some(0));
    w.call(a, stash("", 1));
    assert_eq!(w.refuses(a, late.clone()), Reason::Conflict);
    w.local(a, "x");
    assert_eq!(w.refuses(a, late), Reason::Conflict);
    w.call(a, stash("", 1));
    assert!(w.changes.is_empty());
}

#[test]
fn messages_survive_a_stash() {
    let (mut w, a) = running();
    w.act(a, "next", receive(None));
    w.run(send("a", "1"));
    w.run(send("a", "2"));
    for number in [1, 2] {
        w.call(a, stash("", number));
        assert_eq!(json(&w.act(a, "next", receive(None)))["body"], number);
    }
}

#[test]
fn a_sleeping_agent_keeps_two_small_records_and_gets_its_journal_back() {
    let (mut w, a) = running();
    w.call(a, stash("", 1));
    w.call(a, P::Checkpoint(Some(BlobRef::of(b"manifest"))));
    let steps: Vec<_> = (0..=ARCHIVE_RECORDS_MAX)
        .map(|i| w.local(a, &i.to_string()))
        .collect();
    w.act(a, "sleep", A::SleepFor(Millis::DAY));
    w.sleep_on(a, "sleep");
    assert_eq!(
        w.table.archive_candidates().next(),
        Some((w.now.after(ARCHIVE_AFTER), a))
    );
    w.archive(a);
    let stored: usize = w
        .store
        .iter()
        .map(|(key, value)| key.len() + value.len())
        .sum();
    let bytes = stored + size_of::<AgentRecord>() + size_of::<StepRecord>();
    // The rest of the 2 KiB is for indexes, allocator overhead and the owner record.
    assert!(bytes < 1_320, "{bytes} bytes, of which {stored} stored");
    w.advance(Millis::DAY);
    assert_eq!(w.table.unarchive_candidates().count(), 1);
    w.start(a);
    assert!(
        steps
            .iter()
            .all(|step| w.table.step(a, &step.name) == Some(step))
    );
    assert_eq!(w.table.stashes(a).count(), 1);
}

#[test]
fn an_agent_that_woke_is_not_archived() {
    let (mut w, a) = running();
    w.local(a, "x");
    w.act(a, "next", receive(None));
    w.sleep_on(a, "next");
    let archive = w.table.next_archive(a).unwrap();
    w.run(send("a", "1"));
    assert_eq!(
        w.rejects(C::Archive(BlobRef::of(b""), archive.into()))
            .reason,
        Reason::Conflict
    );
}

#[test]
fn a_large_result_is_a_referenced_blob() {
    let (mut w, a) = running();
    let value = Payload::of(&"1".repeat(INLINE_MAX + 1));
    let blob = value.blob().unwrap();
    w.act(a, "x", A::Local);
    w.call(a, finish_with("x", |f| f.outcome = Ok(value)));
    w.call(a, complete());
    w.end(a, crash());
    let mut seen = Vec::new();
    w.table.visit_blobs(|_, kind, blob| seen.push((kind, blob)));
    assert_eq!(seen, [(BlobKind::Payload, blob)]);
    assert!(w.table.next_archive(a).unwrap().blobs().eq([blob]));
    assert_eq!(blob.sha256.to_string().parse(), Ok(blob.sha256));
}
