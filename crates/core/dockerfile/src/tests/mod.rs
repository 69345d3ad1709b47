//! Tests of the public interface.

mod config;
mod downloads;
mod patterns;
mod refusals;
mod stages;
mod steps;
mod variables;

use std::collections::BTreeMap;

use crate::{
    BaseImage, BuildPlan, CopyStep, EvaluatedStage, ImageConfig, PlanOptions, RunStep, StepAction,
};

/// Evaluates the target. Every external image has the configuration `image`.
fn build_with(text: &str, options: &PlanOptions, image: &str) -> EvaluatedStage {
    let mut plan = BuildPlan::new(text, options).unwrap();
    let stages = plan.stages().to_vec();
    let mut done: BTreeMap<usize, EvaluatedStage> = BTreeMap::new();
    for stage in &stages {
        let base = match &stage.base {
            BaseImage::Stage(parent) => done[parent].config.clone(),
            BaseImage::Image(_) => ImageConfig::from_json(image.as_bytes()).unwrap(),
            _ => ImageConfig::default(),
        };
        done.insert(stage.index, plan.evaluate(stage.index, &base).unwrap());
    }
    done.remove(&stages.last().unwrap().index).unwrap()
}

fn build(body: &str) -> EvaluatedStage {
    build_with(&format!("FROM base\n{body}"), &PlanOptions::default(), "{}")
}

fn with_arg(name: &str, value: &str) -> PlanOptions {
    PlanOptions {
        args: [(name.to_owned(), value.to_owned())].into(),
        ..PlanOptions::default()
    }
}

fn last_run(mut stage: EvaluatedStage) -> RunStep {
    match stage.steps.pop().unwrap().action {
        StepAction::Run(run) => run,
        other => panic!("not RUN: {other:?}"),
    }
}

fn last_copy(body: &str) -> CopyStep {
    match build(body).steps.pop().unwrap().action {
        StepAction::Copy(copy) => copy,
        other => panic!("not COPY: {other:?}"),
    }
}
