//! The fuzzing loop for one parser: mutate, run, keep inputs with new results, and stop at the first panic.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use crate::mutate::mutated;
use crate::parsers::Parser;
use crate::rng::Rng;

/// Maximum number of inputs in the corpus.
const CORPUS_MAX: usize = 2_000;

/// When to stop.
#[derive(Clone, Copy, Debug)]
pub enum StopCondition {
    /// After this many inputs.
    Inputs(u64),
    /// At this deadline.
    Time(Instant),
}

/// Results of fuzzing one parser.
#[derive(Debug)]
pub struct Report {
    /// Number of inputs run.
    pub inputs: u64,
    /// Number of distinct kinds of result, ignoring their digits and quoted text.
    pub shapes: usize,
    /// Run time of the slowest input.
    pub slowest: Duration,
    /// The panic that stopped the run, if any.
    pub failure: Option<Failure>,
}

/// An input that made a parser panic.
#[derive(Debug)]
pub struct Failure {
    /// The input.
    pub input: Vec<u8>,
    /// The panic message.
    pub message: String,
}

/// Fuzzes a parser. The same seed produces the same inputs.
pub fn run(parser: &Parser, seed: u64, until: StopCondition) -> Report {
    let mut rng = Rng::new(seed);
    let mut harness = (parser.harness)();
    let mut corpus = (parser.seeds)();
    let mut shapes = BTreeSet::new();
    let mut report = Report {
        inputs: 0,
        shapes: 0,
        slowest: Duration::ZERO,
        failure: None,
    };
    let mut seeds = corpus.clone().into_iter();
    while should_continue(until, report.inputs) {
        let input = seeds.next().unwrap_or_else(|| mutated(&mut rng, &corpus));
        report.inputs += 1;
        let started = Instant::now();
        let result = catch_unwind(AssertUnwindSafe(|| harness(&input)));
        report.slowest = report.slowest.max(started.elapsed());
        match result {
            Ok(result) => {
                if shapes.insert(shape_of(&result)) && corpus.len() < CORPUS_MAX {
                    corpus.push(input);
                }
            }
            Err(panic) => {
                let text = panic.downcast_ref::<String>().cloned();
                let text = text.or_else(|| panic.downcast_ref::<&str>().map(|t| (*t).to_owned()));
                let message = text.unwrap_or_else(|| "a panic without a text".to_owned());
                report.failure = Some(Failure { input, message });
                break;
            }
        }
    }
    report.shapes = shapes.len();
    report
}

fn should_continue(until: StopCondition, done: u64) -> bool {
    match until {
        StopCondition::Inputs(max) => done < max,
        // Reading the clock costs more than running some parsers, so check it every 16 inputs.
        StopCondition::Time(end) => !done.is_multiple_of(16) || Instant::now() < end,
    }
}

/// Hashes a result without its digits and quoted parts, so that results of the same kind hash equally.
fn shape_of(result: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    for (i, part) in result.split(['"', '\'', '`']).enumerate().take(12) {
        if i % 2 == 0 {
            part.bytes()
                .filter(|b| !b.is_ascii_digit())
                .take(200)
                .for_each(|b| b.hash(&mut hasher));
        }
    }
    hasher.finish()
}
