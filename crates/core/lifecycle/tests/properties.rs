//! Random orders and faults. `TestNode` checks safety at every step; this test adds convergence.

use prism_lifecycle::{ExecAdmission, Input, ObservedRun};
use prism_types::DesiredState::{self, Deleted, Running, Stopped};

use crate::node::{ID, TestNode, sandbox, workload};

const STATES: [DesiredState; 4] = [Running, Running, Stopped, Deleted];
const STEPS: u64 = 150;

/// A linear congruential generator.
struct SeededRandom(u64);

impl SeededRandom {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.0 >> 33) % limit
    }
}

fn disturb(node: &mut TestNode, random: &mut SeededRandom) {
    let mut last_exit = None;
    let mut listed = None;
    for step in 1..STEPS {
        // Each inventory is three steps old when it arrives, and must never be taken for drift.
        if step.is_multiple_of(3) {
            node.inventory(listed, None);
            assert!(node.drift().is_empty(), "{:?}", node.effects);
            listed = node.run.clone();
        }
        match random.below(20) {
            0..=2 => {
                let generation = step.saturating_sub(random.below(10));
                node.order(generation, STATES[random.below(4) as usize]);
            }
            3..=6 if node.in_flight.is_some() => node.succeed(),
            7 if node.in_flight.is_some() => node.fail(),
            8 => node.perform(),
            9 => node.exit(random.below(2) as i32),
            10 => {
                for event in [last_exit.clone(), node.run.clone()].into_iter().flatten() {
                    node.observe(event);
                }
            }
            11 | 12 => node.answer_probe(random.below(2) == 0),
            13 => node.restart_daemon(),
            14 => node.reboot(),
            15 => node.connect(&[ID][..random.below(2) as usize]),
            16 => node.step(Input::SessionClosed),
            17 if step.is_multiple_of(4) => node.step(Input::LinkLost(ID)),
            _ => node.wait(random.below(500)),
        }
        if node.journal.is_none() {
            last_exit = None;
        } else if matches!(node.run, Some(ObservedRun::Exited(_))) {
            last_exit.clone_from(&node.run);
        }
    }
}

#[test]
fn the_last_order_takes_effect_once_faults_end() {
    let specs = [
        sandbox(),
        workload("restart: {policy: on-failure, max_retries: 2}"),
        workload("health: {tcp: 80, interval: 50ms, retries: 1}"),
    ];
    for seed in 0..600 {
        let mut node = TestNode::new(specs[seed % 3].clone());
        disturb(&mut node, &mut SeededRandom(seed as u64));
        let desired = STATES[seed % 4];
        node.connect(&[ID]);
        node.order(STEPS, desired);
        for _ in 0..4 {
            node.answer_probe(true);
            node.wait(60_000);
            node.settle();
        }
        let status = node.reports.last().unwrap();
        let runs = desired == Running;
        assert_eq!(status.generation, STEPS, "seed {seed}");
        assert_eq!(status.phase.is_final(), !runs, "seed {seed}");
        assert_eq!(node.is_running(), runs, "seed {seed}");
        if desired == Deleted {
            assert_eq!(
                node.manager.admission(ID),
                ExecAdmission::Unknown,
                "seed {seed}"
            );
        }
    }
}
