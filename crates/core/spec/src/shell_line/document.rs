//! Parses here-documents: the delimiter after `<<` and the body.

/// The parser state of one here-document.
#[derive(Debug, Default)]
pub(super) struct HereDocument {
    delimiter: String,
    /// Whether leading tabs are stripped (`<<-`).
    strips_tabs: bool,
    /// Whether the delimiter is quoted, which disables expansion in the body.
    pub quoted: bool,
    started: bool,
    quote: Option<char>,
    /// The nesting depth of the `<<`. The body starts after the next newline at this depth.
    pub depth: usize,
    /// Output offsets of the delimiter's end, the body's start and the current line's start.
    pub offsets: [usize; 3],
}

/// The role of a character in the delimiter after `<<`.
pub(super) enum DelimiterChar {
    Part,
    /// A backslash: the next character is a literal part of the delimiter.
    Escape,
    /// No body follows, as in a here-string (`<<<`).
    NoBody,
    /// The first character after the delimiter.
    End,
}

impl HereDocument {
    pub fn new(depth: usize) -> Self {
        Self {
            depth,
            ..Self::default()
        }
    }

    pub fn read(&mut self, c: char, previous: char) -> DelimiterChar {
        match (self.quote, c) {
            (Some(quote), c) if c == quote => self.quote = None,
            (Some(_), c) => self.delimiter.push(c),
            (None, '<') if !self.started && previous == '<' => return DelimiterChar::NoBody,
            (None, '-') if !self.started && previous == '<' => self.strips_tabs = true,
            (None, ' ' | '\t') if !self.started => {}
            (None, '\'' | '"') => {
                (self.quote, self.quoted, self.started) = (Some(c), true, true);
            }
            (None, '\\') => {
                self.quoted = true;
                return DelimiterChar::Escape;
            }
            (None, c) if c.is_whitespace() || ";&|<>()`".contains(c) => {
                return match self.started {
                    true => DelimiterChar::End,
                    false => DelimiterChar::NoBody,
                };
            }
            (None, c) => self.add(c),
        }
        DelimiterChar::Part
    }

    pub fn add(&mut self, c: char) {
        self.started = true;
        self.delimiter.push(c);
    }

    pub fn is_delimiter(&self, line: &str) -> bool {
        let line = match self.strips_tabs {
            true => line.trim_start_matches('\t'),
            false => line,
        };
        line == self.delimiter
    }

    /// Returns a suffix that makes the delimiter differ from every line of `text`, because a
    /// substituted value may contain the delimiter.
    pub fn delimiter_suffix(&self, text: &str) -> String {
        let mut suffix = String::new();
        let collides = |suffix: &str| {
            let mut lines = text
                .split('\n')
                .filter_map(|line| line.strip_suffix(suffix));
            lines.any(|line| self.is_delimiter(line))
        };
        while collides(&suffix) {
            suffix.push('_');
        }
        suffix
    }
}
