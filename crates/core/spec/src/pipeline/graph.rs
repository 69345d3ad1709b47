//! Checks the references between stages, and sorts the stages by their dependencies.

use prism_types::nearest;

use super::references::{ReferenceKind, StageOutline, StageReference};
use crate::error::{SpecError, quoted};

/// Returns the indexes of the stages, each after those that it needs.
pub(super) fn dependency_order(stages: &[StageOutline]) -> Result<Vec<usize>, SpecError> {
    for (index, stage) in stages.iter().enumerate() {
        check_identity(stage, &stages[..index])?;
    }
    let mut walk = GraphWalk {
        stages,
        path: Vec::new(),
        order: Vec::new(),
    };
    (0..stages.len()).try_for_each(|index| walk.visit(index))?;
    Ok(walk.order)
}

fn check_identity(stage: &StageOutline, earlier: &[StageOutline]) -> Result<(), SpecError> {
    let (name, namespace) = (&stage.spec.name, &stage.spec.namespace);
    if let Some(other) = earlier.iter().find(|it| it.spec.name == *name) {
        return Err(stage.name_at.error(format!(
            "the stage on line {} is already named {name}; give each stage its own name",
            other.name_at.position.line
        )));
    }
    match earlier.first().filter(|it| it.spec.namespace != *namespace) {
        Some(first) => Err(stage.name_at.error(format!(
            "stage {name} is in namespace {namespace}, but stage {} is in {}; set `namespace` once, at the top level",
            first.spec.name, first.spec.namespace
        ))),
        None => Ok(()),
    }
}

/// A depth-first search. Its depth is bounded by the number of stages.
struct GraphWalk<'a> {
    stages: &'a [StageOutline],
    /// The stages that are being visited, each needing the next.
    path: Vec<usize>,
    order: Vec<usize>,
}

impl GraphWalk<'_> {
    fn visit(&mut self, index: usize) -> Result<(), SpecError> {
        if self.order.contains(&index) {
            return Ok(());
        }
        self.path.push(index);
        let stages = self.stages;
        for reference in &stages[index].references {
            let target = self.find(reference)?;
            self.check_no_cycle(reference, target)?;
            let producer = &stages[target].spec;
            match &reference.kind {
                ReferenceKind::After => Ok(()),
                ReferenceKind::Input(input) => input.check(producer).map_err(|e| e.to_string()),
                ReferenceKind::Best(best) => best.check(producer),
            }
            .map_err(|why| reference.at.error(why))?;
            self.visit(target)?;
        }
        self.path.pop();
        self.order.push(index);
        Ok(())
    }

    fn find(&self, reference: &StageReference) -> Result<usize, SpecError> {
        let names = || self.stages.iter().map(|it| it.spec.name.as_str());
        let found = names().position(|name| name == reference.target);
        found.ok_or_else(|| {
            let hint = match nearest(&reference.target, names()) {
                Some(near) => format!("did you mean {near}?"),
                None => format!("the stages are {}", Vec::from_iter(names()).join(", ")),
            };
            let target = quoted(&reference.target);
            (reference.at).error(format!("the pipeline has no stage {target}; {hint}"))
        })
    }

    fn check_no_cycle(&self, reference: &StageReference, target: usize) -> Result<(), SpecError> {
        let Some(start) = self.path.iter().position(|index| *index == target) else {
            return Ok(());
        };
        let cycle = self.path[start..].iter().chain([&target]);
        let names = Vec::from_iter(cycle.map(|index| self.stages[*index].spec.name.as_str()));
        Err(reference.at.error(format!(
            "the stages form a cycle: {}; remove one of these references",
            names.join(" needs ")
        )))
    }
}
