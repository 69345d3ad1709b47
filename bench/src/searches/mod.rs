//! `searches`: compares search algorithms on the same epoch budget. The real leader logic chooses and stops beams one at a time,
//! so each seed gives a reproducible result.

mod leader;
mod problems;

use std::thread;

use anyhow::Result;
use leader::Sweep;
use problems::{Digits, FUNCTIONS, Problem};
use serde_json::{Value, json};

use crate::Scale;

/// Epochs of one generation.
const EPOCHS_PER_GENERATION: u32 = 3;
const SEARCHES: [&str; 5] = [
    "random",
    "bayes",
    "hyperband",
    "async_hyperband",
    "population",
];

/// A search budget: the number of full training runs and the epochs in each.
#[derive(Clone, Copy)]
struct Budget {
    trainings: u32,
    epochs: u32,
}

pub fn run(scale: Scale) -> Result<Value> {
    let mut metrics = json!({"quick": scale.quick});
    for (name, function) in FUNCTIONS {
        let budget = Budget {
            trainings: 50,
            epochs: 27,
        };
        metrics[name] = compare(|| Ok(function.problem()), budget, scale.pick(50, 6))?;
        eprintln!("{name}: {}", metrics[name]);
    }
    let budget = scale.pick(
        Budget {
            trainings: 24,
            epochs: 9,
        },
        Budget {
            trainings: 2,
            epochs: 3,
        },
    );
    metrics["digits"] = compare(Digits::new, budget, scale.pick(6, 1))?;
    Ok(metrics)
}

/// Returns each algorithm's mean best error, and the fraction of the budget it needed to match the
/// final error of random search.
fn compare<P: Problem>(
    new_problem: impl Fn() -> Result<P> + Sync,
    budget: Budget,
    seeds: u32,
) -> Result<Value> {
    // Nothing is timed, so the algorithms can share the CPUs.
    let new_problem = &new_problem;
    let means = thread::scope(|scope| {
        let threads = SEARCHES.map(|search| {
            scope.spawn(move || mean_errors(&mut new_problem()?, search, budget, seeds))
        });
        threads.map(|thread| thread.join().expect("a search panicked"))
    });
    let (mut all, mut random_error) = (json!({}), None);
    for (search, mean) in SEARCHES.into_iter().zip(means) {
        let mean = mean?;
        let error = mean.last().copied().unwrap_or_default();
        let goal = *random_error.get_or_insert(error);
        let needed = mean.iter().position(|error| *error <= goal);
        let fraction =
            needed.map(|epochs| crate::stats::round((epochs + 1) as f64 / mean.len() as f64));
        all[search] =
            json!({"error": (error * 1e4).round() / 1e4, "budget_to_match_random": fraction});
    }
    Ok(all)
}

/// Returns one algorithm's best error after each epoch, averaged over the seeds.
fn mean_errors(
    problem: &mut dyn Problem,
    search: &str,
    budget: Budget,
    seeds: u32,
) -> Result<Vec<f64>> {
    let mut mean = vec![0.0; (budget.trainings * budget.epochs) as usize];
    for seed in 0..seeds {
        let sweep = Sweep::submit(&spec(problem, search, budget, seed))?;
        let errors = errors(problem, sweep, mean.len())?;
        mean.iter_mut()
            .zip(errors)
            .for_each(|(sum, error)| *sum += error / f64::from(seeds));
    }
    Ok(mean)
}

/// Builds the sweep spec. All algorithms get the same maximum number of epochs per model.
fn spec(
    problem: &dyn Problem,
    search: &str,
    Budget { trainings, epochs }: Budget,
    seed: u32,
) -> Value {
    let mut spec = json!({
        "sweep": "bench", "command": ["train"], "space": problem.space(), "objective": {"minimize": "error"},
        "volumes": ["/saved"], "checkpoints": "saved",
    });
    spec["search"] = match search {
        "hyperband" => {
            json!({"hyperband": {"resource": "epochs", "max": epochs, "passes": trainings}})
        }
        "population" => {
            json!({"population": {"size": trainings, "generations": epochs / EPOCHS_PER_GENERATION}})
        }
        "async_hyperband" => {
            spec["early_stop"] = json!({"hyperband": {"rounds": epochs.ilog(3), "factor": 3}});
            json!({"random": trainings * epochs})
        }
        other => json!({other: trainings}),
    };
    spec["search"]["seed"] = json!(seed);
    match search {
        "hyperband" => {}
        "population" => spec["space"]["epochs"] = json!(EPOCHS_PER_GENERATION),
        _ => spec["space"]["epochs"] = json!(epochs),
    }
    spec
}

/// Runs the sweep for `epochs` epochs and returns the best error after each.
fn errors(problem: &mut dyn Problem, mut sweep: Sweep, epochs: usize) -> Result<Vec<f64>> {
    let mut errors = Vec::new();
    while errors.len() < epochs
        && let Some(beam) = sweep.next_beam()?
    {
        problem.train(&beam, &mut |error| {
            errors.push(sweep.best());
            Ok(sweep.report(&beam, error)? && errors.len() < epochs)
        })?;
        sweep.finish(&beam)?;
        errors.pop();
        errors.push(sweep.best());
    }
    errors.resize(epochs, sweep.best());
    Ok(errors)
}
