//! The journal and the bodies in it.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use prism_meter::{JournalEntry, KEPT_BYTES_MAX};
use serde_json::json;

use crate::kit::{CHAT, COST, KEY, REPLY, Rig, STREAM, chat, reply, run, streamed, text};

#[test]
fn totals_of_parallel_calls_are_exact() {
    run(async {
        let rig = Rig::unlimited(false).await;
        let calls = Vec::from_iter((0..500).map(|_| rig.start(chat(CHAT), reply(200, REPLY))));
        for call in calls.into_iter().rev() {
            text(call.await.unwrap()).await;
        }
        let spent = rig.records().pop().unwrap().1;
        assert_eq!(
            (spent.calls, spent.tokens(), spent.cost.0),
            (500, 500 * 13, 500 * COST.0)
        );
    });
}

#[test]
fn the_newest_segment_has_the_lock_and_the_whole_state() {
    run(async {
        let (rig, (_feed, response)) = (Rig::unlimited(true).await, streamed());
        let _open = rig.call(STREAM, response).await;
        let body = json!({"model": "m", "input": "x".repeat(KEPT_BYTES_MAX)}).to_string();
        while rig.segments().len() < 2 {
            rig.forward(0, chat(&body)).await;
        }
        let segments = rig.segments();
        assert!(!prism_fs::is_locked(&segments[0]) && prism_fs::is_locked(&segments[1]));
        assert_eq!(
            segments[1].metadata().unwrap().permissions().mode() & 0o777,
            0o600
        );
        fs::remove_file(&segments[0]).unwrap();
        let JournalEntry::Header { spent, sent, .. } = &rig.journal()[0] else {
            panic!("a segment starts with a header");
        };
        assert!(spent.calls > 10 && sent.len() == 1 && sent[0].0 == 1);
    });
}

#[test]
fn calls_are_refused_while_the_journal_cannot_be_written() {
    run(async {
        let rig = Rig::unlimited(false).await;
        fs::write(rig.dir.path().join("journal"), "").unwrap();
        assert!(matches!(rig.forward(0, chat(CHAT)).await, (503, None)));
        fs::remove_file(rig.dir.path().join("journal")).unwrap();
        assert_eq!(rig.forward(0, chat(CHAT)).await.0, 200);
        let spent = rig.only_record().1;
        assert_eq!((spent.calls, spent.cost), (1, COST));
    });
}

#[test]
fn a_meter_without_a_journal_waits_for_the_hub_that_may_have_forgotten_it() {
    run(async {
        let rig = Rig::new(false);
        let (mut hub, _) = rig.accept().await;
        fs::write(rig.dir.path().join("journal"), "").unwrap();
        tokio::join!(rig.forward(0, chat(CHAT)), hub.grant_next());
        fs::remove_file(rig.dir.path().join("journal")).unwrap();
        drop(hub);
        let call = rig.start(chat(CHAT), reply(200, REPLY));
        rig.accept().await.0.answer_all(crate::hub::refuse);
        assert_eq!(call.await.unwrap().status(), 402);
    });
}

#[test]
fn a_flood_of_refusals_has_few_records() {
    run(async {
        let rig = Rig::new(false);
        rig.accept().await.0.answer_all(crate::hub::refuse);
        for _ in 0..1_000 {
            assert_eq!(rig.forward(0, chat(CHAT)).await.0, 402);
        }
        assert!((100..200).contains(&rig.records().len()));
    });
}

#[test]
fn kept_bodies_are_masked_also_where_they_are_cut() {
    run(async {
        let (rig, secret) = (Rig::unlimited(true).await, "Zq9\"Zq9-Zq9-Zq9");
        fs::create_dir(rig.dir.path().join("secrets")).unwrap();
        fs::write(rig.dir.path().join("secrets/a"), secret).unwrap();
        for count in [1, 2_000, 4_200, 4_400, 20_000] {
            let body =
                json!({"model": "m", "input": secret.repeat(count), "last": "é"}).to_string();
            text(rig.call(&body, reply(200, format!("{KEY} {secret}"))).await).await;
            let bodies = rig.records().pop().unwrap().0.bodies.unwrap();
            assert!(
                bodies.request.starts_with(r#"{"model":"m""#) && bodies.request.ends_with("é\"}")
            );
            assert!(
                !bodies.request.contains(['Z', 'q', '9']) && bodies.request.len() <= KEPT_BYTES_MAX
            );
            assert!(bodies.response.chars().all(|c| "* ".contains(c)));
            assert_eq!(bodies.is_truncated, body.len() > KEPT_BYTES_MAX);
        }
    });
}
