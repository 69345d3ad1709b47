//! Compares random sweeps with a reference model of the documented ranking and early stopping.

use prism_state::JobCommand;

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

use super::*;

const BEAMS: u32 = 8;
const ROUNDS: usize = 3;

#[derive(Clone, Copy, Debug)]
enum Event {
    Prints(f64),
    Ends,
    Fails,
}

#[derive(Clone, Default)]
struct Beam {
    metrics: Vec<f64>,
    failures: u32,
    is_finished: bool,
    value: Option<f64>,
}

struct Model {
    beams: Vec<Beam>,
    /// 1 when minimising, -1 when maximising.
    sign: f64,
    factor: usize,
    first: usize,
}

impl Model {
    fn rung_step(&self, rung: usize) -> usize {
        self.first * self.factor.pow(u32::try_from(rung).unwrap())
    }

    fn ranked(&self, value: impl Fn(&Beam) -> Option<f64>) -> Vec<(f64, u32)> {
        let mut all: Vec<_> = self
            .beams
            .iter()
            .zip(0..)
            .filter_map(|(b, i)| Some((value(b)?, i)))
            .collect();
        all.sort_by(|a, b| (a.0 * self.sign).partial_cmp(&(b.0 * self.sign)).unwrap());
        all
    }

    /// Ranks the beams that reached this rung and have not diverged since.
    fn rung(&self, rung: usize) -> Vec<(f64, u32)> {
        self.ranked(|beam| {
            let since = beam.metrics.get(self.rung_step(rung) - 1..)?;
            since
                .first()
                .copied()
                .filter(|_| since.iter().all(|v| v.is_finite()))
        })
    }

    fn stops(&self, beam: u32) -> bool {
        let metrics = &self.beams[beam as usize].metrics;
        let Some(rung) = (0..ROUNDS).find(|rung| self.rung_step(*rung) == metrics.len()) else {
            return false;
        };
        let (ranking, latest) = (self.rung(rung), metrics[metrics.len() - 1]);
        let all = ranking.len() + usize::from(!latest.is_finite());
        all >= self.factor
            && (!latest.is_finite()
                || latest * self.sign > ranking[all / self.factor - 1].0 * self.sign)
    }
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        // Use few distinct values to produce many ties.
        14 => (1..6).prop_map(|n| Event::Prints(f64::from(n) / 4.0)),
        1 => prop::sample::select(vec![f64::NAN, f64::INFINITY, f64::NEG_INFINITY]).prop_map(Event::Prints),
        1 => Just(Event::Ends),
        2 => Just(Event::Fails),
    ]
}

fn apply_event(w: &mut World, job: JobId, model: &mut Model, index: u32, event: Event) {
    let beam = &mut model.beams[index as usize];
    let end = match event {
        _ if beam.is_finished => return,
        Event::Fails => {
            *beam = Beam {
                failures: beam.failures + 1,
                is_finished: beam.failures > 0,
                ..Beam::default()
            };
            w.finish(job, 0, index, killed_by(StopCause::OutOfMemory));
            w.advance(60_000);
            assert_eq!(w.place(job, 0, [index]), u32::from(!beam.is_finished));
            return;
        }
        Event::Ends => success(),
        Event::Prints(value) => {
            beam.metrics.push(value);
            report(
                w,
                job,
                index,
                u32::try_from(beam.metrics.len()).unwrap(),
                value,
            );
            assert_eq!(
                stopped(w),
                Vec::from_iter(model.stops(index).then_some(index))
            );
            if !model.stops(index) {
                return;
            }
            killed_by(StopCause::Requested)
        }
    };
    let beam = &mut model.beams[index as usize];
    (beam.is_finished, beam.value) = (true, beam.metrics.last().copied().filter(|v| v.is_finite()));
    let text = beam
        .metrics
        .last()
        .map(|last| serde_json::json!({"acc": last}).to_string());
    let results = vec![result(w.task_ref(job, index), end, text.as_deref())];
    w.ok(JobCommand::Finished {
        node: node_id(0),
        results,
    });
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(17), failure_persistence: None, ..Config::with_cases(300) })]

    #[test]
    fn ranking_and_early_stopping_match_the_model(
        (direction, sign) in prop::sample::select(vec![("minimize", 1.0), ("maximize", -1.0)]),
        factor in 2..4_usize,
        first in 1..3_usize,
        events in prop::collection::vec((0..BEAMS, event()), 0..120),
    ) {
        let mut w = World::new(1, BEAMS);
        let job = w.submit(1, file(&format!(
            "sweep: a\ncommand: [x]\nspace: {{x: {{range: [1, {BEAMS}]}}}}\nretries: 1\nobjective: {{{direction}: acc}}\n\
             early_stop: {{halving: {{rounds: {ROUNDS}, factor: {factor}, first: {first}}}}}\n"
        )));
        w.place(job, 0, 0..BEAMS);
        let mut model = Model { beams: vec![Beam::default(); BEAMS as usize], sign, factor, first };
        for (index, event) in events {
            apply_event(&mut w, job, &mut model, index, event);
            let sweep = w.job(job).sweep().unwrap();
            let best = model.ranked(|beam| beam.value).first().copied();
            prop_assert_eq!(sweep.best().map(|best| (best.value, best.index)), best);
            prop_assert_eq!(sweep.rungs(), (0..ROUNDS).map(|rung| model.rung(rung)).collect::<Vec<_>>());
        }
        w.check();
    }
}
