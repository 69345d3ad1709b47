//! Tracks the shell's parsing context to decide how to quote a value.

use super::document::{DelimiterChar, HereDocument};
use super::inner::{NestedShell, OuterPosition};
use super::role::WordRole;
use super::{one_word, quoted, words};

/// What follows is read as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ShellContext {
    /// Words, within so many open parentheses.
    Words(u32),
    /// `((…))`, within so many more: `<<` is a number's there.
    Numbers(u32),
    /// Between backticks, whose text the shell reads twice.
    Ticks,
    /// `"…"`.
    Double,
    /// `${…}` within that, where quotes open anew.
    Braces,
    /// `'…'`.
    Single,
    /// `$'…'`.
    Escaped,
    /// From `#` to the end of the line.
    Comment,
    /// After `<<`: the word that ends a document.
    Word,
    /// A text for a program.
    Document,
}

/// What is written so far, and where in the shell's syntax it has come to.
#[derive(Debug)]
pub(super) struct ShellWriter {
    out: String,
    inside: Vec<ShellContext>,
    /// Documents that begin after this line, and those that have begun: the last one is the current one.
    announced: Vec<HereDocument>,
    documents: Vec<HereDocument>,
    /// The character before, and whether a backslash takes the next one's meaning.
    before: char,
    escapes: bool,
    /// Where the last value ends.
    value_end: usize,
    /// One for each [`ShellContext::Words`] of `inside`.
    roles: Vec<WordRole>,
    /// The word that is being written, if it is a line for another shell, and in how many such words this line is.
    inner: Option<Box<NestedShell>>,
    shells: u8,
}

impl ShellWriter {
    /// A line that is within so many others.
    pub fn within(shells: u8) -> Self {
        Self {
            inner: None,
            shells,
            out: String::new(),
            inside: vec![ShellContext::Words(0)],
            announced: Vec::new(),
            documents: Vec::new(),
            before: ' ',
            escapes: false,
            value_end: 0,
            roles: vec![WordRole::default()],
        }
    }

    /// Writes text of the line itself.
    pub fn text(&mut self, text: &str) {
        for c in text.chars() {
            let at = self.at();
            let is_quote =
                matches!((at.now, c), (ShellContext::Words(_), '"' | '\'')) && !at.is_escaped;
            let begins_line = |role: &WordRole| role.begins_line(&self.out);
            if is_quote && self.inner.is_none() && self.roles.last().is_some_and(begins_line) {
                self.inner = NestedShell::begin(at.depth, self.shells);
            }
            self.pass(c);
            let depth = self.inside.len();
            self.inner.take_if(|inner| !inner.pass(c, at, depth));
            self.out.push(c);
        }
    }

    /// Writes a value, as data; `next` is the character after it. All of another shell's line is a command, as it is of this one.
    pub fn value(&mut self, value: &str, next: Option<char>) {
        let at = self.at();
        let inner = self.inner.as_mut().filter(|inner| inner.gets(at));
        let is_inner = inner.is_some();
        let is_last = matches!(
            (at.now, next),
            (ShellContext::Single, Some('\'')) | (ShellContext::Double, Some('"'))
        );
        let value = match inner.map(|inner| &mut inner.place) {
            Some(place) if !(place.out.is_empty() && is_last) => {
                let from = place.out.len();
                place.value(value, next.filter(|_| !is_last));
                &place.out[from..].to_owned()
            }
            _ => value,
        };
        let is_one_word = |role: &WordRole| role.is_one_word(&self.out);
        let mut text = match at.now {
            ShellContext::Words(_) if is_inner => quoted(value),
            ShellContext::Words(_) if self.roles.last().is_some_and(is_one_word) => one_word(value),
            ShellContext::Words(_)
            | ShellContext::Numbers(_)
            | ShellContext::Ticks
            | ShellContext::Word => words(value),
            ShellContext::Double => with_backslashes(value, "\\\"$`"),
            ShellContext::Braces if value.chars().all(|c| c.is_ascii_alphanumeric()) => {
                value.to_owned()
            }
            ShellContext::Braces => format!("\"{}\"", with_backslashes(value, "\\\"$`")),
            ShellContext::Single => value.replace('\'', "'\\''"),
            ShellContext::Escaped => with_backslashes(value, "\\'"),
            ShellContext::Comment => value.replace('\n', " "),
            ShellContext::Document if self.documents.last().is_some_and(|d| d.quoted) => {
                value.to_owned()
            }
            ShellContext::Document => with_backslashes(value, "\\$`"),
        };
        text.insert_str(0, self.end_of_name());
        // Digits before `>` are the number of a descriptor.
        let is_redirected = matches!((at.now, next), (ShellContext::Words(_), Some('<' | '>')));
        if is_redirected && text.ends_with(|c: char| c.is_ascii_digit()) {
            text.push_str("''");
        }
        if self.inside.contains(&ShellContext::Ticks) {
            text = with_backslashes(&text, "\\$`");
        }
        self.out.push_str(&text);
        self.value_end = self.out.len();
        self.before = 'x';
    }

    /// What ends the name of a variable that is written last, so that a value does not go on with it. It stands for nothing.
    fn end_of_name(&self) -> &'static str {
        let own = &self.out[self.value_end..];
        let before = own.trim_end_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
        if before.len() == own.len() || !before.ends_with('$') {
            return "";
        }
        match self.now() {
            ShellContext::Words(_) => "''",
            ShellContext::Double | ShellContext::Braces => "\"\"",
            ShellContext::Document if self.documents.last().is_some_and(|d| d.quoted) => "",
            ShellContext::Document | ShellContext::Numbers(_) => "${_:+}",
            ShellContext::Ticks
            | ShellContext::Single
            | ShellContext::Escaped
            | ShellContext::Comment
            | ShellContext::Word => "",
        }
    }

    pub fn finish(mut self) -> String {
        // A document may end with the line, with its word or without.
        while self.now() == ShellContext::Document {
            self.leave_document(self.ends_document());
        }
        self.out
    }

    fn at(&self) -> OuterPosition {
        let is_quote = |now: &&ShellContext| {
            matches!(
                now,
                ShellContext::Single | ShellContext::Double | ShellContext::Braces
            )
        };
        OuterPosition {
            now: self.now(),
            depth: self.inside.len(),
            quotes: self.inside.iter().rev().take_while(is_quote).count(),
            is_escaped: self.escapes,
        }
    }

    fn now(&self) -> ShellContext {
        self.inside
            .last()
            .copied()
            .unwrap_or(ShellContext::Words(0))
    }

    fn leave(&mut self) {
        if let Some(ShellContext::Words(_)) = self.inside.pop() {
            self.roles.pop();
        }
    }

    /// A command within a word begins after the character that is read.
    fn enter_command(&mut self) {
        self.inside.push(ShellContext::Words(0));
        self.roles.push(WordRole::at(self.out.len() + 1));
    }

    fn pass(&mut self, c: char) {
        let before = std::mem::replace(&mut self.before, c);
        if std::mem::take(&mut self.escapes) {
            if let (ShellContext::Word, Some(document)) = (self.now(), self.announced.last_mut()) {
                document.add(c);
            }
            self.before = 'x';
            return;
        }
        if self.now() == ShellContext::Word && self.word(c, before) {
            return;
        }
        if self.now() == ShellContext::Comment && c == '\n' {
            self.leave();
        }
        if let (ShellContext::Words(_), Some(role)) = (self.now(), self.roles.last_mut()) {
            role.pass(c, &self.out);
        }
        match (self.now(), c) {
            (ShellContext::Document, '\n') => self.line_of_document(),
            (ShellContext::Document, _) if self.documents.last().is_some_and(|d| d.quoted) => {}
            (ShellContext::Single | ShellContext::Escaped, '\'')
            | (ShellContext::Double, '"')
            | (ShellContext::Braces, '}') => self.leave(),
            (_, '`') => self.tick(),
            (ShellContext::Comment | ShellContext::Single, _) => {}
            (_, '\\') => self.escapes = true,
            (ShellContext::Escaped, _) => {}
            (_, '(') if before == '$' => self.enter_command(),
            (ShellContext::Double | ShellContext::Braces, '{') if before == '$' => {
                self.inside.push(ShellContext::Braces)
            }
            (ShellContext::Braces, '"') => self.inside.push(ShellContext::Double),
            (ShellContext::Double | ShellContext::Braces | ShellContext::Document, _) => {}
            (_, '"') => self.inside.push(ShellContext::Double),
            (_, '\'') if before == '$' => self.inside.push(ShellContext::Escaped),
            (_, '\'') => self.inside.push(ShellContext::Single),
            (_, '#') if before.is_whitespace() || ";&|(".contains(before) => {
                self.inside.push(ShellContext::Comment);
            }
            (now, c) => self.among_words(now, c, before),
        }
    }

    fn among_words(&mut self, now: ShellContext, c: char, before: char) {
        match (now, c) {
            (ShellContext::Words(_), '\n') => self.begin_documents(),
            (ShellContext::Words(_), '<') if before == '<' => {
                self.announced.push(HereDocument::new(self.inside.len()));
                self.inside.push(ShellContext::Word);
            }
            (ShellContext::Words(_), '(') if before == '(' => {
                self.inside.push(ShellContext::Numbers(0))
            }
            (ShellContext::Words(open), '(') => self.count(ShellContext::Words(open + 1)),
            (ShellContext::Numbers(open), '(') => self.count(ShellContext::Numbers(open + 1)),
            (ShellContext::Words(0), ')') if self.is_substitution() => self.leave(),
            (ShellContext::Numbers(0), ')') => self.leave(),
            (ShellContext::Words(open), ')') => {
                self.count(ShellContext::Words(open.saturating_sub(1)))
            }
            (ShellContext::Numbers(open), ')') => self.count(ShellContext::Numbers(open - 1)),
            _ => {}
        }
    }

    /// Whether a parenthesis closes what `$(` opened.
    fn is_substitution(&self) -> bool {
        matches!(self.inside[..], [.., around, _] if around != ShellContext::Ticks)
            && !self.roles.last().is_some_and(WordRole::is_in_case)
    }

    fn count(&mut self, open: ShellContext) {
        if let Some(now) = self.inside.last_mut() {
            *now = open;
        }
    }

    /// The first one opens, and the next one closes all that was opened since.
    fn tick(&mut self) {
        let Some(at) = self.inside.iter().position(|i| *i == ShellContext::Ticks) else {
            if !matches!(
                self.now(),
                ShellContext::Single | ShellContext::Escaped | ShellContext::Comment
            ) {
                self.inside.push(ShellContext::Ticks);
                self.enter_command();
            }
            return;
        };
        while self.inside.len() > at {
            match self.now() {
                ShellContext::Document => self.leave_document(self.ends_document()),
                _ => self.leave(),
            }
        }
    }

    /// Reads on in the word after `<<`. False if the character is none of it.
    fn word(&mut self, c: char, before: char) -> bool {
        let Some(document) = self.announced.last_mut() else {
            return false;
        };
        match document.read(c, before) {
            DelimiterChar::Part => return true,
            DelimiterChar::Escape => {
                self.escapes = true;
                return true;
            }
            DelimiterChar::NoText => {
                self.announced.pop();
            }
            DelimiterChar::End => document.at[0] = self.out.len(),
        }
        self.leave();
        if let ('<', Some(role)) = (c, self.roles.last_mut()) {
            role.pass(c, &self.out);
        }
        c == '<'
    }

    /// After the line that announced them, one after the other.
    fn begin_documents(&mut self) {
        let depth = self.inside.len();
        while let Some(document) = self.announced.pop_if(|d| d.depth >= depth) {
            self.documents.push(document);
            self.inside.push(ShellContext::Document);
        }
        self.begin_document();
    }

    fn begin_document(&mut self) {
        if let (ShellContext::Document, Some(document)) = (self.now(), self.documents.last_mut()) {
            document.at[1..].fill(self.out.len() + 1);
        }
    }

    fn line_of_document(&mut self) {
        if self.ends_document() {
            self.leave_document(true);
        } else if let Some(document) = self.documents.last_mut() {
            document.at[2] = self.out.len() + 1;
        }
    }

    /// Whether the current line is the document's word, and no value.
    fn ends_document(&self) -> bool {
        self.documents.last().is_some_and(|document| {
            let line = document.at[2];
            self.value_end < line && self.out.get(line..).is_some_and(|l| document.is_word(l))
        })
    }

    fn leave_document(&mut self, ended: bool) {
        self.leave();
        let Some(document) = self.documents.pop() else {
            return;
        };
        let [word, from, line] = document.at;
        let to = if ended { line } else { self.out.len() };
        let more = document.longer_word(self.out.get(from..to).unwrap_or_default());
        if !more.is_empty() {
            if ended {
                self.out.push_str(&more);
            }
            self.out.insert_str(word, &more);
            let others = self.documents.iter_mut().chain(&mut self.announced);
            for at in others.flat_map(|other| &mut other.at) {
                *at += if *at > word { more.len() } else { 0 };
            }
            self.value_end += more.len();
        }
        // The next one that the same line announced.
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
