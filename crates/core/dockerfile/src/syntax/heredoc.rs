//! Finds `<<NAME` in an instruction and reads the lines that belong to it.

use super::NumberedLines;
use super::words::{split_words, unquote};
use crate::error::{Result, invalid};

#[derive(Debug, Clone)]
pub(crate) struct HereDocument {
    pub name: String,
    /// The lines as written.
    pub body: String,
    /// The name is not quoted, so variables are expanded.
    pub expands: bool,
    strips_tabs: bool,
}

impl HereDocument {
    pub fn contents(&self) -> String {
        self.body
            .split_inclusive('\n')
            .map(|line| self.unindent(line))
            .collect()
    }

    fn unindent<'a>(&self, line: &'a str) -> &'a str {
        if self.strips_tabs {
            line.trim_start_matches('\t')
        } else {
            line
        }
    }

    fn read_body(&mut self, lines: &mut NumberedLines<'_>) -> Result<()> {
        for (_, line) in lines {
            if self.unindent(line) == self.name {
                return Ok(());
            }
            self.body.push_str(line);
            self.body.push('\n');
        }
        Err(invalid(format!(
            "the heredoc is not closed; add a line with only `{}`",
            self.name
        )))
    }
}

/// Returns the heredocs that `arguments` opens, and its other words.
pub(super) fn read(
    arguments: &str,
    escape: char,
    lines: &mut NumberedLines<'_>,
) -> Result<(Vec<HereDocument>, Vec<String>)> {
    let mut heredocs = Vec::new();
    let mut others = Vec::new();
    // Within `$(( ))`, `<<` is a shift.
    let mut in_arithmetic = false;
    let mut words = split_words(arguments, escape).into_iter();
    while let Some(word) = words.next() {
        let marker = word
            .trim_start_matches(|c: char| c.is_ascii_digit())
            .strip_prefix("<<");
        let Some(marker) = marker.filter(|rest| !in_arithmetic && !rest.contains('<')) else {
            let opens = word.contains("((") && !word.starts_with(['"', '\'']);
            in_arithmetic = (in_arithmetic || opens) && !word.contains("))");
            others.push(word.to_owned());
            continue;
        };
        let written = match marker.strip_prefix('-').unwrap_or(marker) {
            "" => words
                .next()
                .ok_or_else(|| invalid("`<<` needs a name, as in <<EOF"))?,
            attached => attached,
        };
        let name = unquote(written, '\\');
        let expands = name == written;
        let mut heredoc = HereDocument {
            name,
            body: String::new(),
            expands,
            strips_tabs: marker.starts_with('-'),
        };
        heredoc.read_body(lines)?;
        heredocs.push(heredoc);
    }
    Ok((heredocs, others))
}
