//! The simulated operator, who configures node pools, submits jobs, and randomly pauses, resumes or deletes pools.

use prism_spec::{NameFilter, PoolSpec, Work, parse_pool_file};
use prism_state::{Command, JobCommand, PoolCommand, Submission};
use prism_types::{JobId, MilliCpu, Name, NodeId};

use super::cloud::LISTING_DELAY;
use super::{Event, FAULTS_END, PoolSim, SECOND, START, workers};
use crate::rng::Rng;

/// Each pool's name and maximum number of nodes.
pub(super) const POOLS: [(&str, u32); 2] = [("near", 2), ("far", 3)];

fn pool_spec(index: usize, rng: &mut Rng) -> Box<PoolSpec> {
    let (name, max) = POOLS[index];
    let (idle, lifetime) = (rng.within(2, 40), rng.pick(&[200, 3_600]).unwrap_or(0));
    let text = format!(
        "{{pool: {name}, provider: slurm, machine: {{cpu: 2, memory: 2Gi}}, max: {max}, idle_timeout: {idle}s, \
         max_lifetime: {lifetime}s, join_timeout: 60s, listing_delay: {LISTING_DELAY}ms}}"
    );
    Box::new(parse_pool_file("pool.yaml", text.as_bytes()).expect("the spec is valid"))
}

pub(super) fn setup(rng: &mut Rng) -> Vec<Command> {
    let register_home_node = workers::registration(
        NodeId::new(START.0, 0),
        "home".parse().expect("it is a name"),
    );
    let pools =
        (0..POOLS.len()).map(|index| Command::Pool(PoolCommand::Apply(pool_spec(index, rng))));
    pools.chain([register_home_node]).collect()
}

impl PoolSim {
    pub(super) fn operate(&mut self) {
        if self.now >= FAULTS_END {
            return;
        }
        self.later(SECOND, 50 * SECOND, Event::Operate);
        let index = self.rng.index(POOLS.len());
        let pool: Name = POOLS[index].0.parse().expect("it is a name");
        let command = match self.rng.below(12) {
            0 => PoolCommand::Pause(pool),
            1..=3 => PoolCommand::Resume(pool),
            4 => PoolCommand::Delete { pool, force: false },
            5 | 6 => PoolCommand::Apply(pool_spec(index, &mut self.rng)),
            _ => return self.submit(),
        };
        self.inbox.push(Command::Pool(command));
    }

    fn submit(&mut self) {
        let number = self.next_number();
        let mut spec = crate::work::spec(number);
        let count = u32::try_from(self.rng.within(1, 12)).unwrap_or(1);
        spec.work = Work::Array {
            command: vec!["run".to_owned()],
            count,
        };
        spec.resources.cpu = MilliCpu(1_000);
        (spec.retries, spec.single_instance, spec.after) = (0, false, Vec::new());
        let pools = self
            .rng
            .pick(&[&[][..], &["*"], &["*"], &["near"], &["far", "near"]]);
        let pools = pools
            .unwrap_or_default()
            .iter()
            .map(|name| (*name).to_owned());
        spec.attached.0.offload.pools = NameFilter(pools.collect());
        let id = JobId::new(self.now.0, number.into());
        let submission = Submission {
            id,
            spec: spec.into(),
            blobs: Vec::new(),
            seed: number,
        };
        self.inbox
            .push(Command::Job(JobCommand::Submit(submission)));
    }
}
