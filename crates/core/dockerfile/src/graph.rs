//! The stages of a Dockerfile and the references between them.

use std::collections::BTreeMap;

use crate::error::{Result, invalid, unsupported};
use crate::expand::expand_word;
use crate::options::oci_architecture;
use crate::syntax::{InstructionKind, ParsedInstruction};
use crate::variables::VariableScope;
use crate::{BaseImage, FileSource, PlanOptions};

/// The most stages in a Dockerfile.
pub const MAX_STAGES: usize = 256;

#[derive(Debug, Clone)]
pub(crate) struct StageSource {
    pub line: u32,
    pub name: Option<String>,
    pub base: BaseImage,
    /// `--platform`, or empty.
    platform: String,
    pub instructions: Vec<ParsedInstruction>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct StageGraph {
    /// The arguments before the first `FROM`.
    pub globals: VariableScope,
    pub stages: Vec<StageSource>,
}

impl StageGraph {
    pub fn new(instructions: Vec<ParsedInstruction>, options: &PlanOptions) -> Result<Self> {
        let mut graph = Self::default();
        graph.globals.values.extend(options.predefined_args());
        for instruction in instructions {
            let line = instruction.line;
            graph
                .add(instruction, options)
                .map_err(|error| error.at(line))?;
        }
        Ok(graph)
    }

    fn add(&mut self, instruction: ParsedInstruction, options: &PlanOptions) -> Result<()> {
        if instruction.kind == InstructionKind::From {
            self.add_stage(&instruction, options)
        } else if let Some(stage) = self.stages.last_mut() {
            stage.instructions.push(instruction);
            Ok(())
        } else if instruction.kind == InstructionKind::Arg {
            self.globals
                .declare(&instruction, &options.args, &BTreeMap::new())
        } else {
            Err(invalid("only ARG can come before the first FROM"))
        }
    }

    fn add_stage(&mut self, from: &ParsedInstruction, options: &PlanOptions) -> Result<()> {
        if self.stages.len() == MAX_STAGES {
            return Err(unsupported(format!(
                "the file has more than {MAX_STAGES} stages"
            )));
        }
        let (written, name) = match from.words.as_slice() {
            [image] => (image, None),
            [image, word, name] if word.eq_ignore_ascii_case("as") => {
                (image, Some(self.new_name(name)?))
            }
            _ => return Err(invalid("expected FROM IMAGE or FROM IMAGE AS NAME")),
        };
        let image = expand_word(written, from.escape, &mut self.globals)?;
        let base = match (self.find(&image), image.as_str()) {
            (Some(index), _) => BaseImage::Stage(index),
            (None, "") => {
                return Err(invalid(format!(
                    "the image `{written}` is empty; set it with an ARG before the first FROM"
                )));
            }
            (None, "scratch") => BaseImage::Scratch,
            (None, "host") => BaseImage::Host,
            (None, other) => BaseImage::Image(other.to_owned()),
        };
        let written = from.flag("platform").unwrap_or_default();
        let mut platform = expand_word(written, from.escape, &mut self.globals)?;
        // `$BUILDPLATFORM` and its relatives follow the node, so they must not select one.
        let is_predefined = options
            .predefined_args()
            .keys()
            .any(|name| written.contains(name.as_str()));
        if is_predefined && platform.strip_prefix("linux/") == Some(options.assumed_architecture())
        {
            platform.clear();
        }
        self.stages.push(StageSource {
            line: from.line,
            name,
            base,
            platform,
            instructions: Vec::new(),
        });
        Ok(())
    }

    fn new_name(&self, name: &str) -> Result<String> {
        let is_valid = name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        if !is_valid {
            return Err(invalid(format!(
                "the stage name `{name}` must start with a letter and contain only letters, digits, `-`, `_` and `.`"
            )));
        }
        match self.find(name) {
            Some(index) => Err(invalid(format!(
                "the stage name `{name}` is already used on line {}",
                self.stages[index].line
            ))),
            None => Ok(name.to_ascii_lowercase()),
        }
    }

    fn find(&self, name: &str) -> Option<usize> {
        self.stages.iter().position(|stage| {
            stage
                .name
                .as_ref()
                .is_some_and(|own| own.eq_ignore_ascii_case(name))
        })
    }

    /// Resolves the value of `--from`.
    pub fn source(&self, name: &str) -> Result<FileSource> {
        if let Some(index) = self.find(name) {
            return Ok(FileSource::Stage(index));
        }
        match (name, name.parse::<usize>()) {
            ("", _) => Ok(FileSource::Context),
            (_, Ok(index)) if index < self.stages.len() => Ok(FileSource::Stage(index)),
            (_, Ok(index)) => Err(invalid(format!(
                "there is no stage {index}; stages are numbered from 0"
            ))),
            ("host" | "scratch", _) => Err(unsupported(format!(
                "from={name} is not supported; name a stage or an image"
            ))),
            _ if name.contains('$') => Err(invalid(format!(
                "from={name} cannot use variables; add `FROM {name} AS NAME` and name that stage"
            ))),
            _ => check_reference(name).map(|()| FileSource::Image(name.to_owned())),
        }
    }

    /// The trees that a stage reads, each with the line that names it.
    pub fn inputs(&self, index: usize) -> Result<Vec<(u32, FileSource)>> {
        let stage = &self.stages[index];
        let mut inputs = Vec::new();
        let mut instructions: Vec<&ParsedInstruction> = Vec::new();
        match &stage.base {
            BaseImage::Stage(parent) => {
                inputs.push((stage.line, FileSource::Stage(*parent)));
                instructions.extend(
                    self.stages[*parent]
                        .instructions
                        .iter()
                        .filter_map(|instruction| instruction.trigger.as_deref()),
                );
            }
            BaseImage::Image(image) => {
                check_reference(image).map_err(|error| error.at(stage.line))?;
                inputs.push((stage.line, FileSource::Image(image.clone())));
            }
            BaseImage::Scratch | BaseImage::Host => {}
        }
        instructions.extend(stage.instructions.iter());
        for instruction in instructions {
            for name in instruction.source_names() {
                let source = self
                    .source(name)
                    .map_err(|error| error.at(instruction.line))?;
                inputs.push((instruction.line, source));
            }
        }
        Ok(inputs)
    }

    /// The stages that the target needs, each after its inputs.
    pub fn build_order(&self, target: Option<&str>) -> Result<Vec<usize>> {
        let last = self
            .stages
            .len()
            .checked_sub(1)
            .ok_or_else(|| invalid("the Dockerfile has no FROM instruction"))?;
        let target = match target {
            None | Some("") => last,
            Some(name) => self.find(name).ok_or_else(|| {
                let names: Vec<&str> = self
                    .stages
                    .iter()
                    .filter_map(|stage| stage.name.as_deref())
                    .collect();
                let names = if names.is_empty() {
                    "none".to_owned()
                } else {
                    names.join(", ")
                };
                invalid(format!(
                    "the target stage `{name}` does not exist; named stages: {names}"
                ))
            })?,
        };
        let mut order = Vec::new();
        self.visit(target, &mut Vec::new(), &mut order)?;
        Ok(order)
    }

    fn visit(&self, index: usize, path: &mut Vec<usize>, order: &mut Vec<usize>) -> Result<()> {
        path.push(index);
        for (line, input) in self.inputs(index)? {
            let FileSource::Stage(next) = input else {
                continue;
            };
            if path.contains(&next) {
                return Err(invalid(format!(
                    "the stage on line {} depends on itself",
                    self.stages[next].line
                ))
                .at(line));
            }
            if !order.contains(&next) {
                self.visit(next, path, order)?;
            }
        }
        path.pop();
        order.push(index);
        Ok(())
    }

    /// The one architecture that the node and the stages in `order` agree on.
    pub fn architecture(&self, order: &[usize], node: &str) -> Result<Option<String>> {
        let mut chosen = (!node.is_empty()).then_some(oci_architecture(node));
        for stage in order.iter().map(|&index| &self.stages[index]) {
            let platform = stage.platform.as_str();
            if matches!(platform, "" | "linux") {
                continue;
            }
            let name = oci_architecture(
                platform
                    .trim_start_matches("linux/")
                    .split('/')
                    .next()
                    .unwrap_or_default(),
            );
            if !chosen.map_or(matches!(name, "amd64" | "arm64"), |chosen| chosen == name) {
                let available = chosen.unwrap_or("amd64 or linux/arm64");
                return Err(unsupported(format!("the platform {platform} is not supported: this build runs on linux/{available}, without emulation")).at(stage.line));
            }
            chosen = Some(name);
        }
        Ok(chosen.map(str::to_owned))
    }
}

/// Catches the references that an unset argument leaves, such as `python:-slim`.
fn check_reference(image: &str) -> Result<()> {
    let is_incomplete = |part: &str| part.is_empty() || part.starts_with(['-', '.']);
    // Skips an IPv6 registry address, which has colons of its own.
    let name = image
        .rsplit_once(']')
        .map_or(image, |(_, rest)| rest.trim_start_matches([':', '/']));
    if image.contains(char::is_whitespace) || name.split(['/', ':', '@']).any(is_incomplete) {
        return Err(invalid(format!("`{image}` is not a valid image reference")));
    }
    Ok(())
}
