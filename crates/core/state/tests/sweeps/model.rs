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
    lines: Vec<f64>,
    failures: u32,
    is_over: bool,
    value: Option<f64>,
}

struct Model {
    beams: Vec<Beam>,
    /// 1 where less is better.
    sign: f64,
    factor: usize,
    first: usize,
}

impl Model {
    fn line_of(&self, rung: usize) -> usize {
        self.first * self.factor.pow(u32::try_from(rung).unwrap())
    }

    fn in_order(&self, value: impl Fn(&Beam) -> Option<f64>) -> Vec<(f64, u32)> {
        let mut all: Vec<_> = self
            .beams
            .iter()
            .zip(0..)
            .filter_map(|(b, i)| Some((value(b)?, i)))
            .collect();
        all.sort_by(|a, b| (a.0 * self.sign).partial_cmp(&(b.0 * self.sign)).unwrap());
        all
    }

    /// Those that have come so far and have not diverged since.
    fn rung(&self, rung: usize) -> Vec<(f64, u32)> {
        self.in_order(|beam| {
            let since = beam.lines.get(self.line_of(rung) - 1..)?;
            since
                .first()
                .copied()
                .filter(|_| since.iter().all(|v| v.is_finite()))
        })
    }

    fn stops(&self, beam: u32) -> bool {
        let lines = &self.beams[beam as usize].lines;
        let Some(rung) = (0..ROUNDS).find(|rung| self.line_of(*rung) == lines.len()) else {
            return false;
        };
        let (there, own) = (self.rung(rung), lines[lines.len() - 1]);
        let all = there.len() + usize::from(!own.is_finite());
        all >= self.factor
            && (!own.is_finite() || own * self.sign > there[all / self.factor - 1].0 * self.sign)
    }
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        // Few values, so that many are equal.
        14 => (1..6).prop_map(|n| Event::Prints(f64::from(n) / 4.0)),
        1 => prop::sample::select(vec![f64::NAN, f64::INFINITY, f64::NEG_INFINITY]).prop_map(Event::Prints),
        1 => Just(Event::Ends),
        2 => Just(Event::Fails),
    ]
}

fn play(w: &mut World, job: JobId, model: &mut Model, index: u32, event: Event) {
    let beam = &mut model.beams[index as usize];
    let end = match event {
        _ if beam.is_over => return,
        Event::Fails => {
            *beam = Beam {
                failures: beam.failures + 1,
                is_over: beam.failures > 0,
                ..Beam::default()
            };
            w.finish(job, 0, index, killed_by(StopCause::OutOfMemory));
            w.advance(60_000);
            assert_eq!(w.place(job, 0, [index]), u32::from(!beam.is_over));
            return;
        }
        Event::Ends => success(),
        Event::Prints(value) => {
            beam.lines.push(value);
            report(
                w,
                job,
                index,
                u32::try_from(beam.lines.len()).unwrap(),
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
    (beam.is_over, beam.value) = (true, beam.lines.last().copied().filter(|v| v.is_finite()));
    let text = beam
        .lines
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
    fn best_order_and_stops_are_those_of_a_plain_model(
        (way, sign) in prop::sample::select(vec![("minimize", 1.0), ("maximize", -1.0)]),
        factor in 2..4_usize,
        first in 1..3_usize,
        events in prop::collection::vec((0..BEAMS, event()), 0..120),
    ) {
        let mut w = World::new(1, BEAMS);
        let job = w.submit(1, file(&format!(
            "sweep: a\ncommand: [x]\nspace: {{x: {{range: [1, {BEAMS}]}}}}\nretries: 1\nobjective: {{{way}: acc}}\n\
             early_stop: {{halving: {{rounds: {ROUNDS}, factor: {factor}, first: {first}}}}}\n"
        )));
        w.place(job, 0, 0..BEAMS);
        let mut model = Model { beams: vec![Beam::default(); BEAMS as usize], sign, factor, first };
        for (index, event) in events {
            play(&mut w, job, &mut model, index, event);
            let sweep = w.job(job).sweep().unwrap();
            let best = model.in_order(|beam| beam.value).first().copied();
            prop_assert_eq!(sweep.best().map(|best| (best.value, best.index)), best);
            prop_assert_eq!(sweep.rungs(), (0..ROUNDS).map(|rung| model.rung(rung)).collect::<Vec<_>>());
        }
        w.check();
    }
}
