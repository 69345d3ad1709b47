//! A validated Dockerfile, evaluated one stage at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::error::{Result, invalid, unsupported};
use crate::graph::StageGraph;
use crate::options::is_proxy_arg;
use crate::stage::{StageEvaluator, set_label};
use crate::step::StepAction;
use crate::syntax::{self, InstructionKind, ParsedInstruction};
use crate::variables::{VariableScope, check_cost};
use crate::{BaseImage, BuildStep, FileSource, ImageConfig, PlanOptions};

/// A stage that the target needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedStage {
    /// The position among all stages of the file, from 0.
    pub index: usize,
    /// The name after `AS`, in lower case.
    pub name: Option<String>,
    /// The line of `FROM`.
    pub line: u32,
    /// The image that the stage starts from.
    pub base: BaseImage,
    /// The expected number of steps. The base image's triggers and variables can change it.
    pub steps: usize,
}

/// The work of one stage and its resulting configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EvaluatedStage {
    /// The steps that change files, in order.
    pub steps: Vec<BuildStep>,
    /// The configuration after the last instruction.
    pub config: ImageConfig,
}

/// The stages of one build.
#[derive(Debug, Clone)]
pub struct BuildPlan {
    graph: StageGraph,
    options: PlanOptions,
    stages: Vec<PlannedStage>,
    images: Vec<String>,
    architecture: Option<String>,
    ports: Vec<u16>,
    unused_args: Vec<String>,
    needs_format_5: bool,
    code_directory: Option<String>,
    /// The variables at the end of each evaluated stage, which its children inherit.
    scopes: BTreeMap<usize, VariableScope>,
}

fn copies_into(step: &BuildStep, directory: &str) -> bool {
    match &step.action {
        StepAction::Copy(copy) => Path::new(&copy.destination).starts_with(directory),
        StepAction::Run(_) | StepAction::Workdir(_) => false,
    }
}

impl BuildPlan {
    /// Parses a Dockerfile and reports every error that does not depend on a base image.
    pub fn new(text: &str, options: &PlanOptions) -> Result<Self> {
        let instructions = syntax::parse(text)?;
        let unused_args = unused_args(&instructions, options);
        let graph = StageGraph::new(instructions, options)?;
        let order = graph.build_order(options.target.as_deref())?;
        let architecture = graph.architecture(&order, &options.architecture)?;
        let mut images = BTreeSet::new();
        let mut stages = Vec::new();
        for index in order {
            for (_, input) in graph.inputs(index)? {
                if let FileSource::Image(image) = input {
                    images.insert(image);
                }
            }
            let stage = &graph.stages[index];
            stages.push(PlannedStage {
                index,
                name: stage.name.clone(),
                line: stage.line,
                base: stage.base.clone(),
                steps: 0,
            });
        }
        let mut plan = Self {
            graph,
            options: options.clone(),
            stages,
            images: images.into_iter().collect(),
            architecture,
            ports: Vec::new(),
            unused_args,
            needs_format_5: false,
            code_directory: None,
            scopes: BTreeMap::new(),
        };
        plan.preview()?;
        Ok(plan)
    }

    /// Evaluates all stages on empty base images, to find errors before anything runs.
    fn preview(&mut self) -> Result<()> {
        let mut configs: BTreeMap<usize, ImageConfig> = BTreeMap::new();
        let mut filled: BTreeMap<usize, String> = BTreeMap::new();
        for (position, stage) in self.stages.clone().into_iter().enumerate() {
            let base = match stage.base {
                BaseImage::Stage(parent) => configs.get(&parent),
                _ => None,
            };
            let evaluated = self.evaluate_on(stage.index, base)?;
            self.stages[position].steps = evaluated.steps.len();
            self.needs_format_5 |= evaluated.steps.iter().any(|it| it.action.needs_format_5());
            let workdir = &evaluated.config.workdir;
            let is_inherited = match stage.base {
                BaseImage::Stage(parent) => filled.get(&parent) == Some(workdir),
                _ => false,
            };
            let is_copied = evaluated.steps.iter().any(|it| copies_into(it, workdir));
            let is_filled = workdir.len() > 1 && (is_inherited || is_copied);
            self.code_directory = is_filled.then(|| workdir.clone());
            filled.extend(self.code_directory.clone().map(|it| (stage.index, it)));
            self.ports = evaluated.config.tcp_ports();
            configs.insert(stage.index, evaluated.config);
        }
        self.scopes.clear();
        Ok(())
    }

    /// The needed stages in build order. The last is the target.
    pub fn stages(&self) -> &[PlannedStage] {
        &self.stages
    }

    /// The images that the needed stages name. A base image's triggers can add more.
    pub fn images(&self) -> Vec<String> {
        self.images.clone()
    }

    /// The architecture that the options or `FROM --platform` require, in OCI spelling.
    pub fn architecture(&self) -> Option<&str> {
        self.architecture.as_deref()
    }

    /// The target's TCP ports, without those of its base image.
    pub fn exposed_ports(&self) -> Vec<u16> {
        self.ports.clone()
    }

    /// The target's `WORKDIR`, if the Dockerfile copies files into it.
    pub fn code_directory(&self) -> Option<&str> {
        self.code_directory.as_deref()
    }

    /// Whether an expected step [needs data format 5](StepAction::needs_format_5).
    pub fn needs_format_5(&self) -> bool {
        self.needs_format_5
    }

    /// Describes input that is valid but probably a mistake.
    pub fn warnings(&self) -> Vec<String> {
        self.unused_args
            .iter()
            .map(|name| format!("no ARG in the Dockerfile declares the build argument {name}"))
            .collect()
    }

    /// Produces a stage's steps. Call it in the order of [`Self::stages`].
    ///
    /// `base` is the configuration of the base image or stage, or the default for `scratch` and `host`.
    pub fn evaluate(&mut self, index: usize, base: &ImageConfig) -> Result<EvaluatedStage> {
        self.evaluate_on(index, Some(base))
    }

    fn evaluate_on(&mut self, index: usize, base: Option<&ImageConfig>) -> Result<EvaluatedStage> {
        let stage = self
            .graph
            .stages
            .get(index)
            .ok_or_else(|| invalid(format!("there is no stage {index}")))?;
        let scope = match stage.base {
            BaseImage::Stage(parent) => self.scope_after(parent, stage.line)?.clone(),
            BaseImage::Image(_) => VariableScope {
                base_unknown: base.is_none(),
                ..VariableScope::default()
            },
            BaseImage::Scratch | BaseImage::Host => VariableScope::default(),
        };
        let evaluator = StageEvaluator::new(
            &self.graph,
            &self.options,
            scope,
            base.cloned().unwrap_or_default(),
        );
        let (mut evaluated, scope) = evaluator.evaluate(stage)?;
        for step in &evaluated.steps {
            for source in step.action.sources() {
                if let FileSource::Stage(other) = source {
                    self.scope_after(*other, step.line)?;
                }
            }
        }
        if self
            .stages
            .last()
            .is_some_and(|target| target.index == index)
        {
            for (name, value) in &self.options.labels {
                set_label(&mut evaluated.config, name, value)?;
            }
        }
        self.scopes.insert(index, scope);
        check_cost(self.scopes.values().map(|scope| scope.cost).sum())
            .map_err(|error| error.at(stage.line))?;
        Ok(evaluated)
    }

    /// Fails if a base image's trigger reads a stage that the build order does not provide.
    fn scope_after(&self, index: usize, line: u32) -> Result<&VariableScope> {
        self.scopes.get(&index).ok_or_else(|| {
            let needed = self.graph.stages[index].line;
            unsupported(format!("the base image needs the stage on line {needed}, which is not built before this one; name that stage in a COPY --from")).at(line)
        })
    }
}

fn unused_args(instructions: &[ParsedInstruction], options: &PlanOptions) -> Vec<String> {
    let mut declared: BTreeSet<String> = options.predefined_args().into_keys().collect();
    for instruction in instructions {
        let instruction = instruction.trigger.as_deref().unwrap_or(instruction);
        if instruction.kind == InstructionKind::Arg {
            declared.extend(
                instruction
                    .words
                    .iter()
                    .filter_map(|word| word.split('=').next())
                    .map(str::to_owned),
            );
        }
    }
    options
        .args
        .keys()
        .filter(|name| !declared.contains(name.as_str()) && !is_proxy_arg(name))
        .cloned()
        .collect()
}
