//! Large results, which start inline and move into shared blobs.

use std::sync::Arc;

use crate::world::*;

fn text(number: usize) -> String {
    format!("\"{number:08190}\"")
}

fn record(w: &mut World, id: AgentId, name: &str, result: Payload) {
    w.act(id, name, A::Local);
    w.call(id, finish_with(name, |it| it.outcome = Ok(result)));
}

fn record_large(w: &mut World, id: AgentId, number: usize) {
    let result = Payload::Inline(text(number).into());
    record(w, id, &format!("s{number}"), result);
}

fn store(w: &mut World, pack: ResultPack) {
    let blob = BlobRef::of(&pack.content());
    w.blobs.insert(blob, pack.content());
    w.run(C::PackResults(blob, Arc::new(pack)));
}

/// Packs as the leader does, until nothing is due.
fn pack(w: &mut World) {
    while let packs = w.table.next_packing(w.now).packs
        && !packs.is_empty()
    {
        packs.into_iter().for_each(|pack| store(w, pack));
    }
}

fn result(w: &World, id: AgentId, name: &str) -> Payload {
    let step = w.table.step(id, name).expect("a step");
    let payload = step.result.as_ref().and_then(StepResult::payload);
    payload.expect("a value").clone()
}

fn read(w: &World, payload: &Payload) -> String {
    let Payload::Packed(place) = payload else {
        panic!("not packed: {payload:?}");
    };
    String::from_utf8_lossy(&w.blobs[&place.blob][place.offset..][..place.size]).into()
}

#[test]
fn old_results_of_a_running_agent_share_blobs() {
    for steps in [16, 160] {
        let (mut w, a) = running();
        (0..steps).for_each(|number| record_large(&mut w, a, number));
        pack(&mut w);
        assert!(w.blobs.is_empty());
        w.advance(INLINE_RESULT_AGE);
        pack(&mut w);
        assert_eq!(
            (w.blobs.len(), w.table.inline_result_bytes()),
            (steps / 8, 0)
        );
        assert_eq!(w.state(a), AgentState::Running);
        let mut roots = Vec::new();
        w.table.visit_blobs(|_, _, blob| roots.push(blob));
        assert!(w.blobs.keys().all(|blob| roots.contains(blob)));
        for number in 0..steps {
            assert_eq!(
                read(&w, &result(&w, a, &format!("s{number}"))),
                text(number)
            );
        }
    }
}

#[test]
fn memory_does_not_grow_with_the_journal() {
    for steps in [2_100, 4_200] {
        let (mut w, a) = running();
        for number in 0..steps {
            record_large(&mut w, a, number);
            pack(&mut w);
            assert!(w.table.inline_result_bytes() <= INLINE_RESULTS_KEPT);
        }
        assert!(w.blobs.len() <= steps / 8, "{}", w.blobs.len());
    }
}

#[test]
fn a_pack_leaves_steps_that_changed_meanwhile() {
    let (mut w, a) = running();
    for (name, number) in [("f/dropped", 0), ("f/reused", 1), ("kept", 2)] {
        record(&mut w, a, name, Payload::Inline(text(number).into()));
    }
    let packs = ResultPack::plan(w.table.steps(a));
    w.call(a, stash("f", 1));
    let newer = Payload::Inline(text(3).into());
    record(&mut w, a, "f/reused", newer.clone());
    packs.into_iter().for_each(|pack| store(&mut w, pack));
    assert!(w.table.step(a, "f/dropped").is_none());
    assert_eq!(result(&w, a, "f/reused"), newer);
    assert_eq!(read(&w, &result(&w, a, "kept")), text(2));
}

#[test]
fn a_packed_result_stays_masked() {
    let (mut w, a) = running();
    let stored = format!("sealed\n{}", text(1));
    let masked = MaskedPayload {
        agent: a,
        size: text(1).len() as u64,
        text: Payload::Inline(stored.as_str().into()),
    };
    record(&mut w, a, "s", Payload::Masked(Box::new(masked)));
    w.advance(INLINE_RESULT_AGE);
    pack(&mut w);
    let Payload::Masked(masked) = result(&w, a, "s") else {
        panic!("the mask is gone");
    };
    assert_eq!((masked.agent, read(&w, &masked.text)), (a, stored));
}

#[test]
fn the_results_in_a_finished_turn_count_until_it_is_archived() {
    let (mut w, a) = running();
    w.run(outside_call(a, Id(7)));
    w.begin_turn(a);
    record(&mut w, a, "calls/model", Payload::Inline(text(1).into()));
    w.end_turn(a, crate::turns::done());
    assert_eq!(w.table.inline_result_bytes(), 8_192);
    let round = w.table.next_packing(w.now.after(INLINE_RESULT_AGE));
    assert!(round.packs.is_empty() && round.turns.into_iter().eq([a]));
}
