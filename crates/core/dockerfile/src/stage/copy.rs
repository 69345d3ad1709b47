//! `COPY` and `ADD`.

use super::{StageEvaluator, file_name, non_empty, source_path};
use crate::error::{Result, invalid, unsupported};
use crate::expand::expand_heredoc;
use crate::syntax::{InstructionKind, ParsedInstruction};
use crate::wildcard::{PatternDialect, WildcardPattern};
use crate::{CopyStep, IgnoreRules, InlineFile, ModeChange, has_wildcard};

impl StageEvaluator<'_> {
    pub(super) fn copy(&mut self, instruction: &ParsedInstruction) -> Result<CopyStep> {
        let is_add = instruction.kind == InstructionKind::Add;
        let parents = instruction.switch("parents", false)?;
        let mut paths = instruction.list()?;
        let destination = paths.pop();
        let has_source = !paths.is_empty() || !instruction.heredocs.is_empty();
        let destination = destination
            .filter(|_| has_source)
            .ok_or_else(|| invalid("expected at least one source and a destination"))?;
        let mut sources = Vec::new();
        for path in &paths {
            sources.push(source(&self.expand(path)?, is_add, parents)?);
        }
        if instruction.flag("checksum").is_some() {
            return Err(unsupported(
                "ADD --checksum is not supported; verify the file in a RUN instruction",
            ));
        }
        let mut exclude = Vec::new();
        for pattern in instruction.flag_values("exclude") {
            exclude.push(self.expand(pattern)?);
        }
        IgnoreRules::from_patterns(&exclude)?;
        let destination = self.expand(&destination)?;
        Ok(CopyStep {
            from: self
                .graph
                .source(instruction.flag("from").unwrap_or_default())?,
            sources,
            inline: self.inline_files(instruction)?,
            destination: self.absolute(&destination)?,
            into_directory: parents
                || matches!(destination.rsplit('/').next(), Some("" | "." | "..")),
            owner: non_empty(&self.expand(instruction.flag("chown").unwrap_or_default())?),
            mode: mode(&self.expand(instruction.flag("chmod").unwrap_or_default())?)?,
            link: instruction.switch("link", false)?,
            parents,
            exclude,
            extract: instruction.switch("unpack", is_add)?,
        })
    }

    fn inline_files(&mut self, instruction: &ParsedInstruction) -> Result<Vec<InlineFile>> {
        let mut files = Vec::new();
        for heredoc in &instruction.heredocs {
            let name = file_name(&heredoc.name)?.to_owned();
            let mut contents = heredoc.contents();
            if heredoc.expands {
                contents = expand_heredoc(&contents, &mut self.scope)?;
            }
            files.push(InlineFile { name, contents });
        }
        Ok(files)
    }
}

fn source(path: &str, is_add: bool, parents: bool) -> Result<String> {
    if path.contains("://") || (path.starts_with("git@") && path.contains(':')) {
        // A URL can contain a password, so the message omits it.
        return Err(if is_add {
            unsupported(
                "ADD from a URL or a Git repository is not supported; download it in a RUN instruction",
            )
        } else {
            invalid("COPY cannot read a URL; download it in a RUN instruction")
        });
    }
    if has_wildcard(path) && WildcardPattern::parse(path, PatternDialect::Path).is_none() {
        return Err(invalid(format!(
            "`{path}` is not a valid pattern; write [[] for a literal bracket"
        )));
    }
    let Some((root, kept)) = path.split_once("/./").filter(|_| parents) else {
        return Ok(source_path(path));
    };
    let (root, kept) = (source_path(root), source_path(kept));
    Ok(if root == "." {
        kept
    } else {
        format!("{root}/./{kept}")
    })
}

fn mode(text: &str) -> Result<Option<ModeChange>> {
    match ModeChange::parse(text) {
        None if !text.is_empty() => Err(invalid(format!(
            "--chmod must be a mode such as 755 or u+x, not `{text}`"
        ))),
        mode => Ok(mode),
    }
}
