//! Tests that interrupt a large commit at each internal step.

use std::sync::Arc;

use prism_etcd::internals::{
    BatchEncoding, Change, ChunkSet, Client, Engine, Entry, FeedMode, HeadOperation, Layout,
    Mirror, Operations, StagedCommit, prepare_home, state as load_state, value_header,
};
use prism_etcd::{Config, open};
use prism_store::{Batch, KeyRange, Revision};
use prism_types::Fence;

use crate::kit;

/// An engine without background tasks.
async fn engine(config: &Config) -> Arc<Engine> {
    let client = Client::new(config).unwrap();
    let layout = Layout::new(&config.prefix);
    let home = prepare_home(config).unwrap().0;
    let (table, position) = load_state(&client, &layout, config.window, &home)
        .await
        .unwrap();
    let mirror = Mirror::new(config.window, home, table, position);
    Arc::new(Engine::new(client, config.clone(), mirror, None))
}

fn batch() -> Batch {
    (0..3000).fold(Batch::new().delete("old"), |batch, n| {
        batch.put(format!("k/{n:04}"), vec![7; 900])
    })
}

async fn prepared(engine: &Engine, fence: Fence) -> (ChunkSet, Vec<Change>) {
    match engine.prepare(fence, &batch()).await.unwrap() {
        BatchEncoding::Staged(chunks, changes) => (chunks, changes),
        other => panic!("{other:?} is no stage"),
    }
}

/// Runs `steps` steps of a large commit. 0 only uploads the chunks, 1 makes the commit durable, and
/// further steps apply it to its keys.
async fn interrupt_commit_after(config: &Config, steps: usize) {
    let engine = engine(config).await;
    let leadership = engine.acquire_leadership().await.unwrap();
    let held = engine.check_fence(leadership.fence).unwrap();
    assert_eq!(*engine.mode.borrow(), FeedMode::Lead);
    let (chunks, changes) = prepared(&engine, leadership.fence).await;
    if steps == 0 {
        return engine.resign().await;
    }
    let (version, mut head) = engine.next_head();
    head.revision += 1;
    head.what = HeadOperation::Staged;
    let stage = StagedCommit {
        parts: chunks,
        revision: head.revision,
        done: 0,
    };
    head.pending = Some(stage);
    let entry = Entry {
        version,
        head,
        batches: vec![batch()],
        chunked: Vec::new(),
    };
    engine
        .propose(held, Operations::default(), entry)
        .await
        .unwrap();
    let mut next = Some(stage);
    for _ in 1..steps {
        let stage = next.expect("there are more steps");
        next = engine
            .apply_staged_step(held, stage, &changes, &[])
            .await
            .unwrap();
    }
    engine.resign().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_leader_recovers_a_large_commit_from_every_step() {
    let etcd = kit::Etcd::start(&[]);
    for steps in 0..=4 {
        let prefix = format!("p{steps}");
        let config = etcd.config(&prefix);
        let before = open(config.clone()).await.unwrap();
        let fence = prism_store::Store::lead(&*before).await.unwrap().fence;
        let first = Batch::new().put("old", "x");
        prism_store::Store::commit(&*before, fence, first)
            .await
            .unwrap();
        before.resign().await;
        interrupt_commit_after(&config, steps).await;

        // A new store, a follower and the next leader must all see either the whole commit or none of it.
        let (revision, keys) = if steps == 0 { (1, 1) } else { (2, 3000) };
        let fresh = open(config.clone()).await.unwrap();
        for store in [&before, &fresh] {
            let page = prism_store::Store::range(&**store, KeyRange::all(), None, 10_000);
            let page = page.await.unwrap();
            assert_eq!(
                (page.revision, page.items.len()),
                (Revision(revision), keys),
                "{steps} steps"
            );
            assert!(
                page.items
                    .iter()
                    .all(|item| item.revision == Revision(revision))
            );
        }
        kit::lead(&fresh).await;
        let found = etcd.ctl(&[
            "get",
            &format!("/{prefix}/keys/"),
            "--prefix",
            "--keys-only",
        ]);
        assert_eq!(
            found.lines().filter(|line| !line.is_empty()).count(),
            keys,
            "{steps} steps"
        );
        let leftover_chunks = etcd.ctl(&[
            "get",
            &format!("/{prefix}/parts/"),
            "--prefix",
            "--keys-only",
        ]);
        assert!(
            leftover_chunks.trim().is_empty(),
            "{steps} steps left pieces: {leftover_chunks}"
        );
        let after = open(config).await.unwrap();
        let page = prism_store::Store::range(&*after, KeyRange::all(), None, 10_000)
            .await
            .unwrap();
        assert_eq!(page.items.len(), keys);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcd_rejects_writes_from_a_deposed_leader() {
    let etcd = kit::Etcd::start(&[]);
    // Without background tasks, this engine does not notice that the leader key was deleted.
    let engine = engine(&etcd.config("p")).await;
    let leadership = engine.acquire_leadership().await.unwrap();
    let held = engine.check_fence(leadership.fence).unwrap();
    etcd.ctl(&["del", "/p/leader"]);
    assert!(engine.check_fence(leadership.fence).is_ok());
    let mut operations = Operations::default();
    operations.put(&engine.layout.key(b"a"), &[&value_header(1), b"x"], 0);
    let (version, mut head) = engine.next_head();
    head.revision += 1;
    let entry = Entry {
        version,
        head,
        batches: vec![Batch::new().put("a", "x")],
        chunked: Vec::new(),
    };
    let error = engine.propose(held, operations, entry).await.unwrap_err();
    assert_eq!(error.outcome(), prism_types::Outcome::NotApplied);
    assert!(engine.check_fence(leadership.fence).is_err());
    assert!(
        etcd.ctl(&["get", "/p/keys/a", "--keys-only"])
            .trim()
            .is_empty()
    );
    // Chunk uploads are fenced too.
    let new_term = engine.acquire_leadership().await.unwrap();
    etcd.ctl(&["del", "/p/leader"]);
    let upload_error = engine.prepare(new_term.fence, &batch()).await.unwrap_err();
    assert_eq!(upload_error.outcome(), prism_types::Outcome::NotApplied);
    assert!(
        etcd.ctl(&["get", "/p/parts/", "--prefix", "--keys-only"])
            .trim()
            .is_empty()
    );
}
