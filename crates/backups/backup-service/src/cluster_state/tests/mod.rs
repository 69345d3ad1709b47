//! Tests backups during writes, the atomicity of interrupted restores and the rejection of
//! malformed backups.

mod cold;

use std::collections::BTreeSet;
use std::io::Cursor;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use prism_control::Control;
use prism_control::restore::RestoreOutcome;
use prism_spec::{ImageRef, IsolationSpec, JobSpec, Work};
use prism_state::{AccessCommand, Command, JobCommand, Role, State, Submission};
use prism_state_file::{BackupHeader, Reader, Writer};
use prism_store::{KeyRange, Store, StoreError};
use prism_store_kit::FakeStore;
use prism_types::{Bytes, JobId, Labels, MilliCpu, Reason, Rejection, Resources, TokenId};
use tokio_util::sync::CancellationToken;

use super::{file, load};

/// A file size above half of a restore batch, in bytes.
const FILE: usize = (5 << 20) / 2;

/// A job with one file of the given size.
fn job(n: u64, bytes: usize) -> Command {
    let spec = JobSpec {
        name: format!("j{n}").parse().unwrap(),
        namespace: "default".parse().unwrap(),
        group: None,
        task: String::new(),
        work: Work::Array {
            command: vec!["true".into()],
            count: 600,
        },
        env: Default::default(),
        files: vec![prism_spec::FileSpec {
            path: "data".into(),
            mode: 0o644,
            size: bytes as u64,
            sha256: format!("{n:064x}"),
        }],
        image: ImageRef::Host,
        isolation: IsolationSpec::Sandbox,
        resources: Resources {
            cpu: MilliCpu(100),
            memory: Bytes::mib(32),
            disk: Bytes(0),
            gpu: Default::default(),
        },
        pids: 64,
        retries: 0,
        backoff: Default::default(),
        timeout: None,
        concurrency: None,
        priority: 0,
        max_failures: None,
        after: Vec::new(),
        labels: Labels::new(),
        single_instance: false,
        grace: None,
        file_times: Vec::new(),
        volumes: Vec::new(),
        time_counts: false,
        aggregate_resources: None,
        budget: None,
        checkpoints: None,
        attached: Default::default(),
        project: Default::default(),
    };
    let blob: Arc<[u8]> = vec![7; bytes].into();
    Command::Job(JobCommand::Submit(Submission {
        id: JobId::new(n + 1, 7),
        spec: Arc::new(spec),
        blobs: vec![(format!("{n:064x}"), blob)],
        seed: n,
    }))
}

fn token(n: u128) -> Command {
    Command::Access(AccessCommand::CreateToken {
        id: TokenId::new(1, n),
        name: format!("t{n}"),
        role: Role::Admin,
        scope: Box::default(),
        by: None,
        hash: [u8::try_from(n).unwrap(); 32],
        expires: None,
        rights: prism_types::Rights::NONE,
    })
}

/// Starts a leader that runs until the test ends or the leader stops itself.
async fn start_leader(store: Arc<dyn Store>) -> Control {
    let (control, leader) = prism_control::open(store).await.unwrap();
    tokio::spawn(leader.run(CancellationToken::new()));
    while control.read(|s| s.cluster().is_none()).await {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    control
}

async fn take_backup(control: &Control) -> Vec<u8> {
    let (summary, bytes, _) = file::back_up(control, Vec::new(), "test").await.unwrap();
    assert_eq!(summary.size, bytes.len() as u64);
    bytes
}

async fn cluster_with_backup() -> (Control, Vec<u8>) {
    let control = start_leader(Arc::new(FakeStore::default())).await;
    for n in 0..3 {
        control.propose(job(n, FILE), None).await.unwrap();
    }
    control.propose(token(9), None).await.unwrap();
    let bytes = take_backup(&control).await;
    (control, bytes)
}

async fn restore(control: &Control, bytes: &[u8]) -> Result<RestoreOutcome, Rejection> {
    load::restore(control, Box::new(Cursor::new(bytes.to_vec())), None, None).await
}

async fn dump_store(store: &dyn Store) -> Vec<(Vec<u8>, Vec<u8>)> {
    let page = store.range(KeyRange::all(), None, 1_000_000).await.unwrap();
    let items = page.items.into_iter();
    items.map(|i| (i.key.to_vec(), i.value.to_vec())).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_consistent_during_concurrent_writes() {
    let control = start_leader(Arc::new(FakeStore::default())).await;
    // Bound the writes per backup. Otherwise they outrun the backups, and each takes longer than the last.
    let (burst, allowed) = (50, Arc::new(tokio::sync::Semaphore::new(0)));
    let writes = tokio::spawn({
        let (control, allowed) = (control.clone(), allowed.clone());
        async move {
            let mut n = 0;
            while let Ok(permit) = allowed.acquire().await {
                permit.forget();
                control.propose(job(n, 2000), None).await.unwrap();
                n += 1;
            }
        }
    });
    let (mut last, mut seen) = (0, BTreeSet::from([0]));
    // Count only backups that see new jobs. On a busy machine, many can finish between two writes.
    while seen.len() <= 8 {
        assert!(!writes.is_finished(), "the writes broke off");
        allowed.add_permits(burst - allowed.available_permits());
        let bytes = take_backup(&control).await;
        let mut reader = Reader::open(&bytes[..]).unwrap();
        let revision = reader.head().revision;
        assert!(revision >= last);
        last = revision;
        let (mut state, mut blobs) = (Vec::new(), 0);
        while let Some(item) = reader.next().unwrap() {
            assert!(!item.key.starts_with(b"tokens/") && !item.key.starts_with(b"members/"));
            blobs += usize::from(item.key.starts_with(b"blobs/"));
            state.push((item.key, item.value));
        }
        // Each job is committed with its file, so an inconsistent backup would have one without the other.
        let state = State::load(state).unwrap();
        assert_eq!(state.jobs().count(), blobs);
        seen.insert(blobs);
    }
    allowed.close();
    writes.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_restore_is_all_or_nothing() {
    check_interruptions(&cluster_with_backup().await.1).await;
}

/// Fails a restore at each of its commits in turn. The backup has three jobs.
async fn check_interruptions(bytes: &[u8]) {
    let mut completed = 0;
    for commits in 0..30 {
        let inner = FakeStore::default();
        let own = start_leader(Arc::new(inner.clone())).await;
        own.propose(token(1), None).await.unwrap();
        let cluster = own.read(State::cluster).await;
        let before = dump_store(&inner).await;
        let failing = inner.peer_handle();
        failing.reject_commits(commits, StoreError::Stopped("broke".into()));
        let control = start_leader(Arc::new(failing)).await;
        let outcome = restore(&control, bytes).await;
        let again = start_leader(Arc::new(inner.clone())).await;
        assert_eq!(again.read(State::cluster).await, cluster);
        assert_eq!(again.read(|s| s.tokens().count()).await, 1);
        let jobs = again.read(|s| s.jobs().count()).await;
        match outcome {
            Ok(outcome) => {
                assert_eq!((outcome.jobs, jobs), (3, 3));
                completed += 1;
            }
            Err(why) => {
                assert_eq!(jobs, 0, "{commits}: {why}");
                assert_eq!(
                    dump_store(&inner).await,
                    before,
                    "{commits}: nothing is left"
                );
            }
        }
        if completed > 2 {
            assert!(commits > 5, "it takes several commits");
            return;
        }
    }
    panic!("it is never whole");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_cluster_serves_reads_and_writes() {
    let (original, bytes) = cluster_with_backup().await;
    let store = FakeStore::default();
    let control = start_leader(Arc::new(store.clone())).await;
    let outcome = restore(&control, &bytes).await.unwrap();
    assert_eq!(outcome.jobs, 3);
    // The old leader stops responding, because its in-memory state no longer matches the store.
    assert!(control.confirm().await.is_err());
    assert!(control.propose(token(3), None).await.is_err());
    let new = start_leader(Arc::new(store.clone())).await;
    let ids = |s: &State| s.jobs().map(prism_state::Job::id).collect::<Vec<_>>();
    assert_eq!(new.read(ids).await, original.read(ids).await);
    for n in 0..3 {
        let key = prism_state::blob_key(&format!("{n:064x}"));
        let stored = store.get(key.as_bytes(), None).await.unwrap();
        assert_eq!(stored.unwrap().value.len(), FILE + 1);
    }
    new.propose(job(10, FILE), None).await.unwrap();
    let why = restore(&new, &bytes).await.unwrap_err();
    assert_eq!(why.reason, Reason::Conflict);
    // The restored state can be backed up again.
    let again = take_backup(&new).await;
    assert!(Reader::open(&again[..]).unwrap().check().unwrap().items > 9);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blobs_stay_protected_when_the_caller_of_a_restore_leaves() {
    let (_old, bytes) = cluster_with_backup().await;
    let store = FakeStore::default();
    let control = start_leader(Arc::new(store.clone())).await;
    let paused = store.pause_next_commit();
    let _resume = tokio::select! {
        outcome = restore(&control, &bytes) => panic!("{outcome:?}"),
        resume = paused => resume.unwrap(),
    };
    let blobs = control.blobs();
    assert!(blobs.suspend_collection().now_or_never().is_none());
}

fn backup_of(items: &[(&str, &[u8])]) -> Vec<u8> {
    let header = BackupHeader {
        cluster: "x".into(),
        revision: 1,
        made_ms: 1,
        prism: "test".into(),
    };
    let mut writer = Writer::new(Vec::new(), header).unwrap();
    for (key, value) in items {
        writer.put(key.as_bytes(), value).unwrap();
    }
    writer.finish().unwrap().1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hostile_backups_are_refused_and_change_nothing() {
    let store = FakeStore::default();
    let control = start_leader(Arc::new(store.clone())).await;
    let before = dump_store(&store).await;
    let id = JobId::new(5, 5).to_string();
    let (jobs, specs) = (format!("jobs/{id}"), format!("specs/{id}"));
    let mut cases: Vec<(&str, Vec<u8>)> = vec![
        (
            "a token",
            backup_of(&[("tokens/01k8z3v6m0000000000000000a", b"x")]),
        ),
        (
            "a member",
            backup_of(&[("members/01k8z3v6m0000000000000000a", b"x")]),
        ),
        (
            "a server",
            backup_of(&[("servers/01k8z3v6m0000000000000000a", b"x")]),
        ),
        (
            "a join token",
            backup_of(&[("joins/01k8z3v6m0000000000000000a", b"x")]),
        ),
        ("the marker", backup_of(&[("restoring", b"1")])),
        ("cold keys in an old format", backup_of(&[("cold/x", b"")])),
        ("another key", backup_of(&[("zebra", b"1")])),
        ("meta of nonsense", backup_of(&[("meta", b"\x01\xff\xff")])),
        (
            "more than meta",
            backup_of(&[("meta", b""), ("metatron", b"")]),
        ),
        ("a job without a spec", backup_of(&[(&jobs, b"\x01")])),
        (
            "a spec without a job",
            backup_of(&[(&specs, b"\x01\x01\x02")]),
        ),
        ("results of nonsense", backup_of(&[("results/x", b"\x09")])),
        ("a file of nothing", backup_of(&[("blobs/x", b"")])),
        (
            "an event of nonsense",
            backup_of(&[("events/x", b"\x01\x02")]),
        ),
        ("a node of nonsense", backup_of(&[("nodes/x", b"\x01")])),
        ("nothing", Vec::new()),
        ("a program", b"\x7fELF".to_vec()),
    ];
    // Use a small backup so that the corruptions reach every part of it.
    let small = start_leader(Arc::new(FakeStore::default())).await;
    small.propose(job(0, 100), None).await.unwrap();
    let good = take_backup(&small).await;
    for part in 0..200 {
        let mut bad = good.clone();
        let at = bad.len() * part / 200;
        bad[at] ^= 1 << (part % 8);
        cases.push(("a flipped bit", bad));
    }
    for part in 0..40 {
        cases.push(("a cut", good[..good.len() * part / 40].to_vec()));
    }
    for (what, bytes) in cases {
        let why = restore(&control, &bytes).await.unwrap_err();
        assert_eq!(why.reason, Reason::Invalid, "{what}: {why}");
        assert!(why.message.contains("nothing was changed"), "{what}: {why}");
    }
    assert_eq!(dump_store(&store).await, before);
    control.confirm().await.unwrap();
    assert!(
        restore(&control, &good).await.is_ok(),
        "and the good one is taken"
    );
}
