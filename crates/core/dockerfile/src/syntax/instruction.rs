//! One instruction with its flags, before variables are expanded.

use super::NumberedLines;
use super::heredoc::{self, HereDocument};
use super::words::{
    boolean, first_word, json_array, mount_options, quoted_word, split_words, unquote,
};
use crate::error::{Result, invalid, unsupported};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InstructionKind {
    Add,
    Arg,
    Cmd,
    Copy,
    Entrypoint,
    Env,
    Expose,
    From,
    Healthcheck,
    Label,
    Maintainer,
    Onbuild,
    Run,
    Shell,
    StopSignal,
    User,
    Volume,
    Workdir,
}

impl InstructionKind {
    fn parse(keyword: &str) -> Result<Self> {
        Ok(match keyword.to_ascii_uppercase().as_str() {
            "ADD" => Self::Add,
            "ARG" => Self::Arg,
            "CMD" => Self::Cmd,
            "COPY" => Self::Copy,
            "ENTRYPOINT" => Self::Entrypoint,
            "ENV" => Self::Env,
            "EXPOSE" => Self::Expose,
            "FROM" => Self::From,
            "HEALTHCHECK" => Self::Healthcheck,
            "LABEL" => Self::Label,
            "MAINTAINER" => Self::Maintainer,
            "ONBUILD" => Self::Onbuild,
            "RUN" => Self::Run,
            "SHELL" => Self::Shell,
            "STOPSIGNAL" => Self::StopSignal,
            "USER" => Self::User,
            "VOLUME" => Self::Volume,
            "WORKDIR" => Self::Workdir,
            _ => return Err(invalid(format!("unknown instruction `{keyword}`"))),
        })
    }

    fn flags(self) -> &'static [&'static str] {
        match self {
            Self::Add => &[
                "chown",
                "chmod",
                "link",
                "exclude",
                "unpack",
                "checksum",
                "keep-git-dir",
            ],
            Self::Copy => &["from", "chown", "chmod", "link", "exclude", "parents"],
            Self::From => &["platform"],
            Self::Healthcheck => &[
                "interval",
                "timeout",
                "start-period",
                "start-interval",
                "retries",
            ],
            Self::Run => &["mount", "network", "security", "device"],
            _ => &[],
        }
    }
}

#[derive(Debug, Clone)]
pub(crate) struct ParsedInstruction {
    pub line: u32,
    pub kind: InstructionKind,
    pub escape: char,
    /// The whole instruction on one line, without the bodies of heredocs.
    pub text: String,
    /// The text after the flags.
    pub arguments: String,
    /// The words of `arguments` that do not open a heredoc.
    pub words: Vec<String>,
    pub heredocs: Vec<HereDocument>,
    /// The instruction after `ONBUILD`.
    pub trigger: Option<Box<ParsedInstruction>>,
    flags: Vec<(String, String)>,
}

impl ParsedInstruction {
    pub(super) fn parse(
        line: u32,
        text: &str,
        escape: char,
        lines: &mut NumberedLines<'_>,
    ) -> Result<Self> {
        let (keyword, mut rest) = first_word(text);
        let kind = InstructionKind::parse(keyword)?;
        let mut this = Self {
            line,
            kind,
            escape,
            text: text.to_owned(),
            arguments: String::new(),
            words: Vec::new(),
            heredocs: Vec::new(),
            trigger: None,
            flags: Vec::new(),
        };
        while let Some(flag) = rest.strip_prefix("--") {
            let (word, after) = quoted_word(flag, escape);
            rest = after;
            if word.is_empty() {
                break;
            }
            this.add_flag(keyword, &unquote(word, escape))?;
        }
        if rest.is_empty() && !matches!(kind, InstructionKind::Cmd | InstructionKind::Entrypoint) {
            return Err(invalid(format!("{keyword} needs an argument")));
        }
        this.arguments = rest.to_owned();
        match kind {
            InstructionKind::Onbuild => {
                let (inner, _) = first_word(rest);
                if matches!(
                    InstructionKind::parse(inner)?,
                    InstructionKind::Onbuild | InstructionKind::From | InstructionKind::Maintainer
                ) {
                    return Err(invalid(format!("{inner} is not allowed after ONBUILD")));
                }
                this.trigger = Some(Box::new(Self::parse(line, rest, escape, lines)?));
            }
            InstructionKind::Run | InstructionKind::Copy | InstructionKind::Add => {
                (this.heredocs, this.words) = heredoc::read(rest, escape, lines)?;
            }
            _ => {
                this.words = split_words(rest, escape)
                    .into_iter()
                    .map(str::to_owned)
                    .collect()
            }
        }
        Ok(this)
    }

    fn add_flag(&mut self, keyword: &str, flag: &str) -> Result<()> {
        let (name, value) = flag.split_once('=').unwrap_or((flag, ""));
        if !self.kind.flags().contains(&name) {
            return Err(unsupported(format!(
                "{keyword} does not support the flag --{name}"
            )));
        }
        if !flag.contains('=') && !matches!(name, "link" | "parents" | "unpack" | "keep-git-dir") {
            return Err(invalid(format!(
                "--{name} needs a value, as in --{name}=VALUE"
            )));
        }
        if !matches!(name, "mount" | "exclude" | "device") && self.flag(name).is_some() {
            return Err(invalid(format!("--{name} is given twice")));
        }
        self.flags.push((name.to_owned(), value.to_owned()));
        Ok(())
    }

    pub fn flag_values(&self, name: &str) -> Vec<&str> {
        self.flags
            .iter()
            .filter(|flag| flag.0 == name)
            .map(|flag| flag.1.as_str())
            .collect()
    }

    pub fn flag(&self, name: &str) -> Option<&str> {
        self.flag_values(name).pop()
    }

    pub fn switch(&self, name: &str, default: bool) -> Result<bool> {
        self.flag(name)
            .map_or(Ok(default), |value| boolean(name, value))
    }

    /// The arguments, written either as a JSON array or as words.
    pub fn list(&self) -> Result<Vec<String>> {
        Ok(json_array(&self.arguments)?.unwrap_or_else(|| self.words.clone()))
    }

    /// The stages and images that the instruction reads, as written.
    pub fn source_names(&self) -> Vec<&str> {
        let mut names = self.flag_values("from");
        for mount in self.flag_values("mount") {
            names.extend(
                mount_options(mount)
                    .filter(|option| option.0 == "from")
                    .map(|option| option.1),
            );
        }
        names
    }

    /// Appends the heredocs to `first_line` as they were written.
    pub fn with_heredocs(&self, first_line: &str) -> String {
        let mut text = first_line.to_owned();
        for heredoc in &self.heredocs {
            text.extend(["\n", heredoc.body.as_str(), heredoc.name.as_str()]);
        }
        text
    }
}
