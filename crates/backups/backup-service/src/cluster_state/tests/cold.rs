//! Tests backups and restores of clusters whose jobs and agents are cold.

use std::cell::Cell;
use std::io::Write;

use prism_agents::{AgentCommand, AgentRecord};
use prism_state::{AgentStateCommand, COLD_PREFIX, ClusterCommand, ColdCommand, CoolingPolicy};
use prism_store::{Batch, HistoryLimits};
use prism_types::{AgentId, Id};

use super::*;

fn create_agent(id: AgentId) -> Command {
    let text = format!("agent: a{}\ncommand: [x]\n", id.0.0);
    let draft = prism_spec::parse_agent_draft("a.yaml", text.as_bytes());
    let spec = draft.unwrap().spec;
    let new = prism_state::new_agent(&spec, id, spec.request_digest());
    let program = Arc::new(spec.program);
    Command::Agent(AgentStateCommand::Create(Box::new(new), program))
}

/// A cluster with three cancelled jobs and three paused agents, which are all ready to cool.
async fn idle_cluster() -> Control {
    let control = start_leader(Arc::new(FakeStore::default())).await;
    let mut commands = vec![Command::Cluster(ClusterCommand::UpgradeFormat)];
    for n in 0..3 {
        let (id, agent) = (JobId::new(n + 1, 7), AgentId(Id(u128::from(n) + 1)));
        commands.extend([
            job(n, 100),
            Command::Job(JobCommand::Cancel { id }),
            create_agent(agent),
            Command::Agent(AgentStateCommand::Table(AgentCommand::Pause(agent))),
        ]);
    }
    for command in commands {
        control.propose(command, None).await.unwrap();
    }
    while control.read(|s| s.agents().idle().len() < 3).await {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    control
}

fn resident_count(state: &State) -> usize {
    state.resident_jobs().count() + state.agents().resident().len()
}

async fn cold_backup(control: &Control) -> Vec<u8> {
    let cool = Command::Cold(ColdCommand::Cool(CoolingPolicy::IMMEDIATE));
    control.propose(cool, None).await.unwrap();
    assert_eq!(control.read(resident_count).await, 0);
    take_backup(control).await
}

/// Returns the leader that takes over after the restore.
async fn restored(bytes: &[u8]) -> (Control, RestoreOutcome) {
    let store = Arc::new(FakeStore::default());
    let outcome = restore(&start_leader(store.clone()).await, bytes).await;
    (start_leader(store).await, outcome.unwrap())
}

fn visible(state: &State) -> (Vec<prism_state::JobRecord>, Vec<Arc<AgentRecord>>) {
    state.check_cold_jobs().unwrap();
    state.check_cold_agents().unwrap();
    let jobs = state.jobs().map(|job| job.record().clone());
    (jobs.collect(), state.agents().agents().cloned().collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cooling_does_not_change_what_a_backup_restores() {
    let old = idle_cluster().await;
    let (warm, expected) = restored(&take_backup(&old).await).await;
    let (cold, actual) = restored(&cold_backup(&old).await).await;
    assert_eq!(cold.read(resident_count).await, 0);
    let (jobs, agents) = cold.read(visible).await;
    assert_eq!((jobs.len(), agents.len()), (3, 3));
    assert!(agents.iter().all(|agent| agent.restored));
    assert_eq!((jobs, agents), warm.read(visible).await);
    assert_eq!((actual.jobs, actual.events), (3, expected.events));
    assert_eq!(actual.warnings, expected.warnings);
    assert!(actual.warnings.concat().contains("3 agents will park"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_with_only_cold_records_is_not_empty() {
    let control = idle_cluster().await;
    let bytes = cold_backup(&control).await;
    let why = restore(&control, &bytes).await.unwrap_err();
    assert_eq!(why.reason, Reason::Conflict);
    assert!(why.message.contains("job j0 and 2 more"), "{why}");
    assert!(why.message.contains("agent a1 and 2 more"), "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_restore_leaves_no_cold_key() {
    check_interruptions(&cold_backup(&idle_cluster().await).await).await;
}

/// Returns a file with valid checksums, in which the key has a value that cannot be decoded.
fn with_garbage_at(bytes: &[u8], key: &str) -> Vec<u8> {
    let mut reader = Reader::open(bytes).unwrap();
    let mut writer = Writer::new(Vec::new(), reader.head().clone()).unwrap();
    while let Some(mut item) = reader.next().unwrap() {
        if item.key == key.as_bytes() {
            item.value = b"\xc1".to_vec();
        }
        writer.put(&item.key, &item.value).unwrap();
    }
    writer.finish().unwrap().1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreadable_cold_record_is_refused_and_leaves_nothing() {
    let good = cold_backup(&idle_cluster().await).await;
    let agent = format!("{}{}", prism_agents::COLD_RECORD_PREFIX, AgentId(Id(2)));
    for key in [agent, prism_state::cold_job_key(JobId::new(2, 7))] {
        let store = Arc::new(FakeStore::default());
        let control = start_leader(store.clone()).await;
        let before = dump_store(&*store).await;
        let why = restore(&control, &with_garbage_at(&good, &key)).await;
        let why = why.unwrap_err();
        assert_eq!(why.reason, Reason::Invalid, "{why}");
        assert!(why.message.contains(COLD_PREFIX), "{why}");
        let next = start_leader(store.clone()).await;
        assert_eq!(dump_store(&*store).await, before);
        restore(&next, &good).await.unwrap();
    }
}

/// A sink that calls a function before each write.
struct ObservedSink<F>(F, Vec<u8>);

impl<F: FnMut()> Write for ObservedSink<F> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        (self.0)();
        self.1.write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn a_backup_keeps_its_revision_without_holding_the_history() {
    let store = FakeStore::new(HistoryLimits {
        revisions: 1,
        ..HistoryLimits::default()
    });
    let fence = store.lead().await.unwrap().fence;
    let large = Batch::new().put("blobs/a", vec![0; 1 << 20]);
    let batch = large.put("cold/b", "old").put("jobs/c", "resident");
    store.commit(fence, batch).await.unwrap();
    let pin = store.snapshot().unwrap();
    let revision = pin.revision;
    let header = Reader::open(&backup_of(&[])[..]).unwrap().head().clone();
    let has_history = Cell::new(true);
    let overwrite = || {
        let commit = store.commit(fence, Batch::new().put("cold/b", "new"));
        commit.now_or_never().unwrap().unwrap();
        let old = store.get(b"cold/b", Some(revision)).now_or_never();
        has_history.set(old.unwrap().is_ok());
    };
    let mut writer = Writer::new(ObservedSink(overwrite, Vec::new()), header).unwrap();
    assert!(has_history.get());
    file::copy(pin, &mut writer).unwrap();
    assert!(!has_history.get(), "the pin was held during a write");
    let ObservedSink(_, bytes) = writer.finish().unwrap().1;
    let mut reader = Reader::open(&bytes[..]).unwrap();
    let items = std::iter::from_fn(|| reader.next().unwrap());
    let values = Vec::from_iter(items.skip(1).map(|item| item.value));
    assert_eq!(values, [&b"old"[..], b"resident"]);
}
