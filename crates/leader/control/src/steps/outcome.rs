//! The result of a round, and the estimate that bounds its size.

use prism_state::{
    Action, AgentStateChange, Change, Changes, ColdChange, Command, DataFormat, JobChange,
    JobCommand, Reply, encode_batch,
};
use prism_store::Batch;
use prism_types::{JobId, Rejection};

/// Bytes of contents and results after which a round takes no more proposals.
const ROUND_BYTES: usize = 8 << 20;
/// Bytes after which a round also postpones its tick and its controllers. The largest decision that
/// warms records still fits between this size and the store's limit.
const ROUND_BYTES_MAX: usize = 32 << 20;
/// The approximate size of a job's key in a commit.
const KEY_BYTES: u64 = 64;
/// The approximate size of an agent's record. One command, such as a publication, can write thousands.
const AGENT_RECORD_BYTES: usize = 1024;

/// The decisions of one round. None may become visible until `changes` are durable.
#[derive(Debug, Default)]
pub struct RoundOutcome {
    /// Already applied to the leader's state. Readers replay them, so none may be dropped or reordered.
    pub changes: Vec<Change>,
    /// See [`super::Deliveries`].
    pub actions: Vec<Action>,
    /// One reply for each request that the round handled, in order.
    pub answers: Vec<Result<Reply, Rejection>>,
    /// The jobs that finished in this round.
    pub finished_jobs: Vec<JobId>,
    /// Whether a deleted workload now waits for the removal of its volumes or disks.
    pub releases_volumes: bool,
    bytes: usize,
}

impl RoundOutcome {
    /// The write that makes the round durable.
    pub fn batch(&self, format: DataFormat) -> Batch {
        let mut batch = Batch::new();
        for (key, value) in encode_batch(&self.changes, format) {
            match value {
                Some(value) => batch.puts.push((key.into(), value.into())),
                None => batch.deletes.push(key.into()),
            }
        }
        batch
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes > ROUND_BYTES
    }

    pub(super) fn is_overfull(&self) -> bool {
        self.bytes > ROUND_BYTES_MAX
    }

    pub(super) fn reserve(&mut self, command: &Command) {
        self.bytes += size_of(command);
    }

    pub(super) fn record(&mut self, decided: Changes) -> Reply {
        for change in &decided.changes {
            match change {
                Change::Job(JobChange::Put(record)) if record.state.is_final() => {
                    self.finished_jobs.push(record.id)
                }
                Change::Agent(AgentStateChange::Table(_)) => self.bytes += AGENT_RECORD_BYTES,
                Change::Job(JobChange::Removed(job)) => {
                    self.bytes +=
                        usize::try_from(job.key_count() * KEY_BYTES).unwrap_or(ROUND_BYTES);
                }
                Change::Cold(ColdChange::Warmed(record)) => self.bytes += record.stored_bytes(),
                _ => {}
            }
        }
        self.changes.extend(decided.changes);
        self.actions.extend(decided.actions);
        decided.reply
    }
}

/// Estimates the bytes that a command adds to a commit.
fn size_of(command: &Command) -> usize {
    match command {
        Command::Job(JobCommand::Submit(s))
        | Command::Job(JobCommand::ExtendSweep { to: s, .. }) => {
            4096 + s.blobs.iter().map(|(_, b)| b.len()).sum::<usize>() + spec_size(&s.spec)
        }
        Command::Job(JobCommand::Finished { results, .. }) => results
            .iter()
            .map(|r| 64 + r.result.as_ref().map_or(0, |t| t.len()) + r.stderr_tail.len())
            .sum(),
        Command::Job(JobCommand::RetryWith { spec, .. }) => 4096 + spec_size(spec),
        _ => 256,
    }
}

fn spec_size(spec: &prism_spec::JobSpec) -> usize {
    match &spec.work {
        prism_spec::Work::Map { lines, .. } => lines.bytes() + 4 * lines.len(),
        prism_spec::Work::List { tasks } => tasks.len() * 128,
        prism_spec::Work::Sweep(sweep) => {
            let points = sweep.plan().into_iter().flat_map(|plan| &plan.points);
            1024 + points.map(String::len).sum::<usize>()
        }
        prism_spec::Work::Array { .. } => 1024,
    }
}
