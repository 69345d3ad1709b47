//! Search problems: the digits example's neural network, and test functions with a simulated learning curve.

use std::collections::BTreeMap;
use std::f64::consts::PI;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::leader::Beam;

/// Receives the error after each epoch and returns whether to continue training.
type Report<'a> = &'a mut dyn FnMut(f64) -> Result<bool>;

pub trait Problem {
    fn space(&self) -> Value;
    fn train(&mut self, beam: &Beam, report: Report<'_>) -> Result<()>;
}

/// A test function, shifted so that its minimum is zero.
#[derive(Clone, Copy)]
pub struct Function {
    bounds: &'static [(f64, f64)],
    value: fn(&[f64]) -> f64,
}

pub const FUNCTIONS: [(&str, Function); 3] = [
    (
        "branin",
        Function {
            bounds: &[(-5.0, 10.0), (0.0, 15.0)],
            value: branin,
        },
    ),
    (
        "hartmann3",
        Function {
            bounds: &[(0.0, 1.0); 3],
            value: hartmann,
        },
    ),
    (
        "rosenbrock4",
        Function {
            bounds: &[(-2.048, 2.048); 4],
            value: rosenbrock,
        },
    ),
];

fn branin(x: &[f64]) -> f64 {
    let valley = x[1] - 5.1 * (x[0] / (2.0 * PI)).powi(2) + 5.0 * x[0] / PI - 6.0;
    valley.powi(2) + 10.0 * (1.0 - 1.0 / (8.0 * PI)) * x[0].cos() + 10.0 - 0.397_887
}

fn hartmann(x: &[f64]) -> f64 {
    let wells = [
        (1.0, [3.0, 10.0, 30.0], [0.3689, 0.1170, 0.2673]),
        (1.2, [0.1, 10.0, 35.0], [0.4699, 0.4387, 0.7470]),
        (3.0, [3.0, 10.0, 30.0], [0.1091, 0.8732, 0.5547]),
        (3.2, [0.1, 10.0, 35.0], [0.0381, 0.5743, 0.8828]),
    ];
    let depths = wells.map(|(depth, steep, at)| {
        depth
            * (-(0..3)
                .map(|i| steep[i] * (x[i] - at[i]).powi(2))
                .sum::<f64>())
            .exp()
    });
    3.86278 - depths.iter().sum::<f64>()
}

fn rosenbrock(x: &[f64]) -> f64 {
    x.windows(2)
        .map(|x| 100.0 * (x[1] - x[0] * x[0]).powi(2) + (1.0 - x[0]).powi(2))
        .sum()
}

/// A simulated learning curve. The error starts at the function's value plus its value at a
/// pseudo-random point, and each epoch closes a third of the gap. Early epochs therefore predict
/// the final error, but can mislead.
pub struct Curve {
    function: Function,
    /// Error and epochs of each beam.
    checkpoints: BTreeMap<u32, (f64, u64)>,
}

impl Function {
    pub fn problem(self) -> Curve {
        Curve {
            function: self,
            checkpoints: BTreeMap::new(),
        }
    }
}

impl Problem for Curve {
    fn space(&self) -> Value {
        let bounds = self.function.bounds.iter().enumerate();
        bounds
            .map(|(i, ends)| (format!("x{i}"), json!({"uniform": ends})))
            .collect()
    }

    fn train(&mut self, beam: &Beam, report: Report<'_>) -> Result<()> {
        let Function { bounds, value } = self.function;
        let x: Option<Vec<f64>> = (0..bounds.len())
            .map(|i| beam.point[format!("x{i}")].as_f64())
            .collect();
        let x = x.context("a point lacks a parameter")?;
        let random_point = x.iter().zip(bounds).map(|(x, (low, high))| {
            let mut hash = DefaultHasher::new();
            x.to_bits().hash(&mut hash);
            low + (high - low) * (hash.finish() as f64 / u64::MAX as f64)
        });
        let fresh = (value(&x) + value(&random_point.collect::<Vec<_>>()), 0);
        let (mut error, done) = beam
            .parent
            .map_or(fresh, |parent| self.checkpoints[&parent]);
        let count = |name: &str| beam.point[name].as_u64().unwrap_or(1);
        let epochs = count("epochs") * count("generation");
        for _ in done..epochs {
            error += (value(&x) - error) / 3.0;
            if !report(error)? {
                break;
            }
        }
        self.checkpoints.insert(beam.task.index, (error, epochs));
        Ok(())
    }
}

/// Minimises the held-out error rate of `train.py` over the search space of `bayes.yaml`.
pub struct Digits(tempfile::TempDir);

impl Digits {
    pub fn new() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        std::fs::write(
            dir.path().join("train.py"),
            include_bytes!("../../../examples/digits/train.py"),
        )?;
        std::fs::write(
            dir.path().join("digits.csv.gz"),
            include_bytes!("../../../examples/digits/digits.csv.gz"),
        )?;
        Ok(Self(dir))
    }
}

impl Problem for Digits {
    fn space(&self) -> Value {
        json!({
            "lr": {"log_uniform": [0.0001, 3.0]}, "momentum": {"uniform": [0, 0.99]},
            "decay": {"log_uniform": [0.00001, 1.0]}, "scale": {"log_uniform": [0.01, 30]}, "hidden": 16,
        })
    }

    fn train(&mut self, beam: &Beam, report: Report<'_>) -> Result<()> {
        std::fs::write(self.0.path().join("params.json"), beam.point.to_string())?;
        let mut child = Command::new("python3")
            .arg("train.py")
            .current_dir(self.0.path())
            .env("PATH", prism_spec::TASK_PATH)
            .env("PRISM_CHECKPOINT", beam.task.index.to_string())
            .envs(
                beam.parent
                    .map(|parent| ("PRISM_RESTORE", parent.to_string())),
            )
            .stdout(Stdio::piped())
            .spawn()
            .context("python3 does not start")?;
        for line in BufReader::new(child.stdout.take().context("it has no output")?).lines() {
            let line: Value = serde_json::from_str(&line?)?;
            let accuracy = line["accuracy"].as_f64().context("no accuracy")?;
            if line["epoch"].is_u64() && !report(1.0 - accuracy)? {
                child.kill()?;
                break;
            }
        }
        child.wait()?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_function_is_zero_at_its_published_minimum() {
        for value in [
            branin(&[PI, 2.275]),
            hartmann(&[0.114_614, 0.555_649, 0.852_547]),
            rosenbrock(&[1.0; 4]),
        ] {
            assert!(value.abs() < 1e-4, "{value}");
        }
    }
}
