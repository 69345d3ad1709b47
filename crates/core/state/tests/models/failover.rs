//! Runs 100 parallel calls on three nodes, with lost answers, replayed messages and new leaders.

use proptest::prelude::*;
use proptest::sample::Index;

use super::*;

const CALLS: usize = 100;
const LIMIT: u64 = 300;
const CALL_MAX: u64 = 10;

struct Run {
    leader: Leader,
    meters: [Meter; NODES as usize],
    /// Every request so far. Any of them may arrive again.
    sent: Vec<(NodeId, AdmissionRequest)>,
}

impl Run {
    fn step(&mut self, operation: u8, pick: Index) {
        let meter = &mut self.meters[pick.index(NODES as usize)];
        let first = |is_admitted| {
            let mut open = meter.snapshot.open.iter();
            Some(open.find(|it| it.is_admitted == is_admitted)?.number)
        };
        match (operation, first(false), first(true)) {
            (0..10, Some(number), _) => {
                let request = meter.request(number);
                match self.leader.answer(meter.node, &request) {
                    // The answer is lost.
                    _ if operation == 0 => {}
                    Admission::Granted => meter.mark_admitted(number),
                    Admission::Refused(_) => meter.close(number),
                    Admission::Later(..) => {}
                }
                self.sent.push((meter.node, request));
            }
            (10..13, _, Some(number)) => meter.finish(number, CALL_MAX - u64::from(operation % 2)),
            (13..15, ..) if !self.sent.is_empty() => {
                let (node, request) = pick.get(&self.sent);
                self.leader.answer(*node, request);
            }
            (15..19, ..) => self.leader.read(meter),
            (19, ..) => self.leader.commit(),
            _ => {}
        }
    }

    /// The providers' charge if every admitted call used its maximum.
    fn exposure(&self) -> u64 {
        let of = |meter: &Meter| {
            let admitted = meter.snapshot.open.iter().filter(|it| it.is_admitted);
            meter.snapshot.spent.tokens() + admitted.count() as u64 * CALL_MAX
        };
        self.meters.iter().map(of).sum()
    }
}

proptest! {
    #[test]
    fn parallel_calls_overshoot_by_at_most_one_and_count_once(
        steps in prop::collection::vec((0..20u8, any::<Index>()), 400),
        failovers in prop::collection::btree_set(0..250usize, 1..4),
    ) {
        let (leader, job, mut meters) = Leader::with_job(tokens(LIMIT));
        for call in 0..CALLS {
            meters[call % NODES as usize].begin(CALL_MAX);
        }
        let mut run = Run { leader, meters, sent: Vec::new() };
        let mut operations = Vec::from_iter(steps.iter().copied());
        // Without lost answers, the remaining calls then run to their end.
        let calm = steps.iter().cycle().zip([1, 10, 15].into_iter().cycle());
        operations.extend(calm.take(2_400).map(|(step, operation)| (operation, step.1)));
        for (index, (operation, pick)) in operations.into_iter().enumerate() {
            if failovers.contains(&index) {
                run.leader.fail_over();
            }
            run.step(operation, pick);
            prop_assert!(run.exposure() < LIMIT + CALL_MAX);
        }
        for meter in &run.meters {
            prop_assert!(meter.snapshot.open.is_empty());
            run.leader.read(meter);
        }
        run.leader.commit();
        let w = &run.leader.w;
        prop_assert!(run.exposure() >= LIMIT);
        prop_assert_eq!(w.state.model_spend(job.0).tokens(), run.exposure());
        prop_assert_eq!(total_tokens(w), run.exposure());
        w.check();
    }
}
