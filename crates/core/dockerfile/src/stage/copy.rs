//! `COPY` and `ADD`.

use super::{ITEM_BYTES, StageEvaluator, file_name, non_empty, source_path};
use crate::download::{check_checksum, check_url, is_remote};
use crate::error::{Result, invalid};
use crate::expand::expand_heredoc;
use crate::syntax::{InstructionKind, ParsedInstruction};
use crate::wildcard::{PatternDialect, WildcardPattern};
use crate::{CopyStep, Download, FileSource, IgnoreRules, InlineFile, ModeChange, has_wildcard};

impl StageEvaluator<'_> {
    /// A step reads one tree, so each URL has a step of its own.
    pub(super) fn copy(&mut self, instruction: &ParsedInstruction) -> Result<Vec<CopyStep>> {
        let mut paths = instruction.list()?;
        let destination = paths.pop();
        let has_source = !paths.is_empty() || !instruction.heredocs.is_empty();
        let destination = destination
            .filter(|_| has_source)
            .ok_or_else(|| invalid("expected at least one source and a destination"))?;
        for path in &mut paths {
            *path = self.expand(path)?;
        }
        let mut local = self.without_sources(instruction, &destination)?;
        let count = paths.len() + instruction.heredocs.len();
        local.into_directory |= count > 1 && paths.iter().any(|path| is_remote(path));
        let (template, mut steps) = (local.clone(), Vec::new());
        for path in &paths {
            if !is_remote(path) {
                local.sources.push(source(path, local.parents)?);
                continue;
            }
            if !local.sources.is_empty() {
                steps.push(std::mem::replace(&mut local, template.clone()));
            }
            steps.push(self.download(instruction, path, &template)?);
        }
        local.inline = self.inline_files(instruction)?;
        if !local.sources.is_empty() || !local.inline.is_empty() {
            steps.push(local);
        }
        let is_one_url = count == 1 && paths.iter().any(|path| is_remote(path));
        if !is_one_url && self.checksum(instruction)?.is_some() {
            return Err(invalid(
                "--checksum needs exactly one source, which is a URL",
            ));
        }
        Ok(steps)
    }

    fn without_sources(
        &mut self,
        instruction: &ParsedInstruction,
        destination: &str,
    ) -> Result<CopyStep> {
        let parents = instruction.switch("parents", false)?;
        let mut exclude = Vec::new();
        for pattern in instruction.flag_values("exclude") {
            exclude.push(self.expand(pattern)?);
        }
        IgnoreRules::from_patterns(&exclude)?;
        let destination = self.expand(destination)?;
        Ok(CopyStep {
            from: self
                .graph
                .source(instruction.flag("from").unwrap_or_default())?,
            sources: Vec::new(),
            inline: Vec::new(),
            destination: self.absolute(&destination)?,
            into_directory: parents
                || matches!(destination.rsplit('/').next(), Some("" | "." | "..")),
            owner: non_empty(&self.expand(instruction.flag("chown").unwrap_or_default())?),
            mode: mode(&self.expand(instruction.flag("chmod").unwrap_or_default())?)?,
            link: instruction.switch("link", false)?,
            parents,
            exclude,
            extract: instruction.switch("unpack", instruction.kind == InstructionKind::Add)?,
        })
    }

    fn download(
        &mut self,
        instruction: &ParsedInstruction,
        url: &str,
        template: &CopyStep,
    ) -> Result<CopyStep> {
        if instruction.kind != InstructionKind::Add {
            return Err(invalid("COPY cannot read a URL; use ADD"));
        }
        check_url(url)?;
        let checksum = self.checksum(instruction)?;
        checksum.as_deref().map(check_checksum).transpose()?;
        let proxy_env = self.proxy_env();
        // Each URL repeats the instruction's settings.
        self.scope
            .charge(format!("{template:?}{proxy_env:?}").len() + ITEM_BYTES)?;
        Ok(CopyStep {
            from: FileSource::Download(Download {
                url: url.to_owned(),
                checksum,
                proxy_env,
            }),
            sources: vec![source_path(&format!("{}/*", Download::DIRECTORY))],
            extract: instruction.switch("unpack", false)?,
            ..template.clone()
        })
    }

    fn checksum(&mut self, instruction: &ParsedInstruction) -> Result<Option<String>> {
        let written = instruction.flag("checksum").unwrap_or_default();
        Ok(non_empty(&self.expand(written)?))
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

fn source(path: &str, parents: bool) -> Result<String> {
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
