//! Substitutes values into a shell script safely. Tracks the shell's parsing context (quotes,
//! here-documents, nested shells) to decide how each value must be quoted.

use super::document::{DelimiterChar, HereDocument};
use super::nested::{NestedShell, OuterPosition};
use super::role::WordRole;
use super::{ValueQuoting, quote_single_word, quoted, words};

/// The syntactic context in which the shell reads the next character.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ShellContext {
    /// Unquoted words, with the number of open parentheses.
    Words(u32),
    /// Arithmetic in `((…))`, with the number of inner open parentheses. Here `<<` is a shift.
    Arithmetic(u32),
    /// Between backticks, whose text the shell reads twice.
    Backticks,
    /// `"…"`.
    DoubleQuoted,
    /// `${…}` inside double quotes, where quotes can nest.
    Braces,
    /// `'…'`.
    SingleQuoted,
    /// `$'…'`.
    AnsiCQuoted,
    /// From `#` to the end of the line.
    Comment,
    /// The here-document delimiter after `<<`.
    HereDelimiter,
    /// The body of a here-document.
    HereBody,
}

/// Builds a shell script while tracking the parsing context.
#[derive(Debug)]
pub(super) struct ShellWriter {
    out: String,
    contexts: Vec<ShellContext>,
    /// Here-documents whose bodies start after this line. They then move to `documents`, whose last
    /// entry is the current one.
    pending_documents: Vec<HereDocument>,
    documents: Vec<HereDocument>,
    /// The previous character. `escapes` is set if it is a backslash that escapes the next one.
    previous: char,
    escapes: bool,
    /// The output offset at which the last substituted value ends.
    value_end: usize,
    /// One entry for each [`ShellContext::Words`] in `contexts`.
    roles: Vec<WordRole>,
    /// Set if the current word is a script for a nested shell. `nesting_level` is this script's own level.
    inner: Option<Box<NestedShell>>,
    nesting_level: u8,
}

impl ShellWriter {
    /// Creates a writer for a script that is nested in `nesting_level` other shells.
    pub fn at_level(nesting_level: u8) -> Self {
        Self {
            inner: None,
            nesting_level,
            out: String::new(),
            contexts: vec![ShellContext::Words(0)],
            pending_documents: Vec::new(),
            documents: Vec::new(),
            previous: ' ',
            escapes: false,
            value_end: 0,
            roles: vec![WordRole::default()],
        }
    }

    /// Appends literal script text.
    pub fn text(&mut self, text: &str) {
        for c in text.chars() {
            let at = self.at();
            let is_quote =
                matches!((at.context, c), (ShellContext::Words(_), '"' | '\'')) && !at.is_escaped;
            let starts_script = |role: &WordRole| role.starts_nested_script(&self.out);
            if is_quote && self.inner.is_none() && self.roles.last().is_some_and(starts_script) {
                self.inner = NestedShell::start(at.depth, self.nesting_level);
            }
            self.feed(c);
            let depth = self.contexts.len();
            self.inner.take_if(|inner| !inner.feed(c, at, depth));
            self.out.push(c);
        }
    }

    /// Appends a value, quoted as data; `next` is the character after it. A value that is a nested
    /// shell's entire script runs as a command, as at the top level, unless it must stay exact.
    pub fn value(&mut self, value: &str, next: Option<char>, quoting: ValueQuoting) {
        let is_exact = quoting == ValueQuoting::Exact;
        let at = self.at();
        let inner = self.inner.as_mut().filter(|inner| inner.receives(at));
        let is_inner = inner.is_some();
        let is_last = matches!(
            (at.context, next),
            (ShellContext::SingleQuoted, Some('\'')) | (ShellContext::DoubleQuoted, Some('"'))
        );
        let value = match inner.map(|inner| &mut inner.writer) {
            Some(writer) if is_exact || !(writer.out.is_empty() && is_last) => {
                let from = writer.out.len();
                writer.value(value, next.filter(|_| !is_last), quoting);
                &writer.out[from..].to_owned()
            }
            _ => value,
        };
        let is_one_word = |role: &WordRole| role.is_one_word(&self.out);
        let mut text = match at.context {
            ShellContext::Words(_) if is_inner => quoted(value),
            // Quotes do not stop expansion here, so other text must become a syntax error.
            ShellContext::Arithmetic(_) if is_exact && value.trim().parse::<f64>().is_err() => {
                "not a number".to_owned()
            }
            ShellContext::Words(_) | ShellContext::Backticks | ShellContext::HereDelimiter
                if is_exact =>
            {
                quoted(value)
            }
            ShellContext::Words(_) if self.roles.last().is_some_and(is_one_word) => {
                quote_single_word(value)
            }
            ShellContext::Words(_)
            | ShellContext::Arithmetic(_)
            | ShellContext::Backticks
            | ShellContext::HereDelimiter => words(value),
            ShellContext::DoubleQuoted => with_backslashes(value, "\\\"$`"),
            ShellContext::Braces if value.chars().all(|c| c.is_ascii_alphanumeric()) => {
                value.to_owned()
            }
            ShellContext::Braces => format!("\"{}\"", with_backslashes(value, "\\\"$`")),
            ShellContext::SingleQuoted => value.replace('\'', "'\\''"),
            ShellContext::AnsiCQuoted => with_backslashes(value, "\\'"),
            ShellContext::Comment => value.replace('\n', " "),
            ShellContext::HereBody if self.documents.last().is_some_and(|d| d.quoted) => {
                value.to_owned()
            }
            ShellContext::HereBody => with_backslashes(value, "\\$`"),
        };
        text.insert_str(0, self.variable_terminator());
        // Digits directly before `>` would be read as a file descriptor.
        let is_redirected = matches!(
            (at.context, next),
            (ShellContext::Words(_), Some('<' | '>'))
        );
        if is_redirected && text.ends_with(|c: char| c.is_ascii_digit()) {
            text.push_str("''");
        }
        if self.contexts.contains(&ShellContext::Backticks) {
            text = with_backslashes(&text, "\\$`");
        }
        self.out.push_str(&text);
        self.value_end = self.out.len();
        self.previous = 'x';
    }

    /// Returns a separator that expands to nothing if the output ends with `$NAME`, so that a value
    /// does not extend the name.
    fn variable_terminator(&self) -> &'static str {
        let literal = &self.out[self.value_end..];
        let prefix = literal.trim_end_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
        if prefix.len() == literal.len() || !prefix.ends_with('$') {
            return "";
        }
        match self.context() {
            ShellContext::Words(_) => "''",
            ShellContext::DoubleQuoted | ShellContext::Braces => "\"\"",
            ShellContext::HereBody if self.documents.last().is_some_and(|d| d.quoted) => "",
            ShellContext::HereBody | ShellContext::Arithmetic(_) => "${_:+}",
            ShellContext::Backticks
            | ShellContext::SingleQuoted
            | ShellContext::AnsiCQuoted
            | ShellContext::Comment
            | ShellContext::HereDelimiter => "",
        }
    }

    pub fn finish(mut self) -> String {
        // The script may end inside a here-document, with or without its delimiter.
        while self.context() == ShellContext::HereBody {
            self.leave_document(self.ends_document());
        }
        self.out
    }

    fn at(&self) -> OuterPosition {
        let is_quote = |context: &&ShellContext| {
            matches!(
                context,
                ShellContext::SingleQuoted | ShellContext::DoubleQuoted | ShellContext::Braces
            )
        };
        OuterPosition {
            context: self.context(),
            depth: self.contexts.len(),
            quotes: self.contexts.iter().rev().take_while(is_quote).count(),
            is_escaped: self.escapes,
        }
    }

    fn context(&self) -> ShellContext {
        self.contexts
            .last()
            .copied()
            .unwrap_or(ShellContext::Words(0))
    }

    fn leave(&mut self) {
        if let Some(ShellContext::Words(_)) = self.contexts.pop() {
            self.roles.pop();
        }
    }

    /// Enters a command substitution that starts after the current character.
    fn enter_command(&mut self) {
        self.contexts.push(ShellContext::Words(0));
        self.roles.push(WordRole::at(self.out.len() + 1));
    }

    fn feed(&mut self, c: char) {
        let previous = std::mem::replace(&mut self.previous, c);
        if std::mem::take(&mut self.escapes) {
            if let (ShellContext::HereDelimiter, Some(document)) =
                (self.context(), self.pending_documents.last_mut())
            {
                document.add(c);
            }
            self.previous = 'x';
            return;
        }
        if self.context() == ShellContext::HereDelimiter && self.feed_delimiter(c, previous) {
            return;
        }
        if self.context() == ShellContext::Comment && c == '\n' {
            self.leave();
        }
        if let (ShellContext::Words(_), Some(role)) = (self.context(), self.roles.last_mut()) {
            role.feed(c, &self.out);
        }
        match (self.context(), c) {
            (ShellContext::HereBody, '\n') => self.end_document_line(),
            (ShellContext::HereBody, _) if self.documents.last().is_some_and(|d| d.quoted) => {}
            (ShellContext::SingleQuoted | ShellContext::AnsiCQuoted, '\'')
            | (ShellContext::DoubleQuoted, '"')
            | (ShellContext::Braces, '}') => self.leave(),
            (_, '`') => self.backtick(),
            (ShellContext::Comment | ShellContext::SingleQuoted, _) => {}
            (_, '\\') => self.escapes = true,
            (ShellContext::AnsiCQuoted, _) => {}
            (_, '(') if previous == '$' => self.enter_command(),
            (ShellContext::DoubleQuoted | ShellContext::Braces, '{') if previous == '$' => {
                self.contexts.push(ShellContext::Braces)
            }
            (ShellContext::Braces, '"') => self.contexts.push(ShellContext::DoubleQuoted),
            (ShellContext::DoubleQuoted | ShellContext::Braces | ShellContext::HereBody, _) => {}
            (_, '"') => self.contexts.push(ShellContext::DoubleQuoted),
            (_, '\'') if previous == '$' => self.contexts.push(ShellContext::AnsiCQuoted),
            (_, '\'') => self.contexts.push(ShellContext::SingleQuoted),
            (_, '#') if previous.is_whitespace() || ";&|(".contains(previous) => {
                self.contexts.push(ShellContext::Comment);
            }
            (context, c) => self.feed_unquoted(context, c, previous),
        }
    }

    fn feed_unquoted(&mut self, context: ShellContext, c: char, previous: char) {
        match (context, c) {
            (ShellContext::Words(_), '\n') => self.begin_documents(),
            (ShellContext::Words(_), '<') if previous == '<' => {
                self.pending_documents
                    .push(HereDocument::new(self.contexts.len()));
                self.contexts.push(ShellContext::HereDelimiter);
            }
            (ShellContext::Words(_), '(') if previous == '(' => {
                self.contexts.push(ShellContext::Arithmetic(0))
            }
            (ShellContext::Words(open), '(') => self.replace_context(ShellContext::Words(open + 1)),
            (ShellContext::Arithmetic(open), '(') => {
                self.replace_context(ShellContext::Arithmetic(open + 1))
            }
            (ShellContext::Words(0), ')') if self.is_substitution() => self.leave(),
            (ShellContext::Arithmetic(0), ')') => self.leave(),
            (ShellContext::Words(open), ')') => {
                self.replace_context(ShellContext::Words(open.saturating_sub(1)))
            }
            (ShellContext::Arithmetic(open), ')') => {
                self.replace_context(ShellContext::Arithmetic(open - 1))
            }
            _ => {}
        }
    }

    /// Whether a parenthesis closes what `$(` opened.
    fn is_substitution(&self) -> bool {
        matches!(self.contexts[..], [.., outer, _] if outer != ShellContext::Backticks)
            && !self.roles.last().is_some_and(WordRole::is_in_case)
    }

    fn replace_context(&mut self, open: ShellContext) {
        if let Some(context) = self.contexts.last_mut() {
            *context = open;
        }
    }

    /// Handles a backtick. A closing backtick also closes every context opened since the opening one.
    fn backtick(&mut self) {
        let Some(at) = self
            .contexts
            .iter()
            .position(|i| *i == ShellContext::Backticks)
        else {
            if !matches!(
                self.context(),
                ShellContext::SingleQuoted | ShellContext::AnsiCQuoted | ShellContext::Comment
            ) {
                self.contexts.push(ShellContext::Backticks);
                self.enter_command();
            }
            return;
        };
        while self.contexts.len() > at {
            match self.context() {
                ShellContext::HereBody => self.leave_document(self.ends_document()),
                _ => self.leave(),
            }
        }
    }

    /// Consumes a character of a here-document delimiter. Returns false if the character is not part of it.
    fn feed_delimiter(&mut self, c: char, previous: char) -> bool {
        let Some(document) = self.pending_documents.last_mut() else {
            return false;
        };
        match document.read(c, previous) {
            DelimiterChar::Part => return true,
            DelimiterChar::Escape => {
                self.escapes = true;
                return true;
            }
            DelimiterChar::NoBody => {
                self.pending_documents.pop();
            }
            DelimiterChar::End => document.offsets[0] = self.out.len(),
        }
        self.leave();
        if let ('<', Some(role)) = (c, self.roles.last_mut()) {
            role.feed(c, &self.out);
        }
        c == '<'
    }

    /// Starts the pending here-documents, whose bodies follow the current line in order.
    fn begin_documents(&mut self) {
        let depth = self.contexts.len();
        while let Some(document) = self.pending_documents.pop_if(|d| d.depth >= depth) {
            self.documents.push(document);
            self.contexts.push(ShellContext::HereBody);
        }
        self.begin_document();
    }

    fn begin_document(&mut self) {
        if let (ShellContext::HereBody, Some(document)) =
            (self.context(), self.documents.last_mut())
        {
            document.offsets[1..].fill(self.out.len() + 1);
        }
    }

    fn end_document_line(&mut self) {
        if self.ends_document() {
            self.leave_document(true);
        } else if let Some(document) = self.documents.last_mut() {
            document.offsets[2] = self.out.len() + 1;
        }
    }

    /// Whether the current line is the here-document's delimiter and does not come from a value.
    fn ends_document(&self) -> bool {
        self.documents.last().is_some_and(|document| {
            let line = document.offsets[2];
            self.value_end < line
                && self
                    .out
                    .get(line..)
                    .is_some_and(|l| document.is_delimiter(l))
        })
    }

    fn leave_document(&mut self, ended: bool) {
        self.leave();
        let Some(document) = self.documents.pop() else {
            return;
        };
        let [delimiter_end, from, line] = document.offsets;
        let to = if ended { line } else { self.out.len() };
        let suffix = document.delimiter_suffix(self.out.get(from..to).unwrap_or_default());
        if !suffix.is_empty() {
            if ended {
                self.out.push_str(&suffix);
            }
            self.out.insert_str(delimiter_end, &suffix);
            let others = self.documents.iter_mut().chain(&mut self.pending_documents);
            for at in others.flat_map(|other| &mut other.offsets) {
                *at += if *at > delimiter_end { suffix.len() } else { 0 };
            }
            self.value_end += suffix.len();
        }
        // Start the next here-document declared on the same line.
        self.begin_document();
    }
}

fn with_backslashes(value: &str, special: &str) -> String {
    let mut out = String::with_capacity(value.len());
    for c in value.chars() {
        if special.contains(c) {
            out.push('\\');
        }
        out.push(c);
    }
    out
}
