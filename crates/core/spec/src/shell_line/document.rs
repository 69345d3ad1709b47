//! Parses here-documents: the delimiter after `<<` and the body.

/// A text for a program.
#[derive(Debug, Default)]
pub(super) struct HereDocument {
    word: String,
    /// `<<-`: tabs before its lines do not count.
    tabs: bool,
    /// A word with quotes: the shell changes nothing in the text.
    pub quoted: bool,
    begun: bool,
    quote: Option<char>,
    /// How much was open around it; it begins after a line that ends there.
    pub depth: usize,
    /// Where in the output the word ends, the text begins, and its current line.
    pub at: [usize; 3],
}

/// What a character is to the word after `<<`.
pub(super) enum DelimiterChar {
    Part,
    /// A backslash: the next character is part of the word, whatever it is.
    Escape,
    /// The third `<`: a word follows, and no text.
    NoText,
    /// The character after the word.
    End,
}

impl HereDocument {
    pub fn new(depth: usize) -> Self {
        Self {
            depth,
            ..Self::default()
        }
    }

    pub fn read(&mut self, c: char, before: char) -> DelimiterChar {
        match (self.quote, c) {
            (Some(quote), c) if c == quote => self.quote = None,
            (Some(_), c) => self.word.push(c),
            (None, '<') if !self.begun && before == '<' => return DelimiterChar::NoText,
            (None, '-') if !self.begun && before == '<' => self.tabs = true,
            (None, ' ' | '\t') if !self.begun => {}
            (None, '\'' | '"') => {
                (self.quote, self.quoted, self.begun) = (Some(c), true, true);
            }
            (None, '\\') => {
                self.quoted = true;
                return DelimiterChar::Escape;
            }
            (None, c) if c.is_whitespace() || ";&|<>()`".contains(c) => {
                return match self.begun {
                    true => DelimiterChar::End,
                    false => DelimiterChar::NoText,
                };
            }
            (None, c) => self.add(c),
        }
        DelimiterChar::Part
    }

    pub fn add(&mut self, c: char) {
        self.begun = true;
        self.word.push(c);
    }

    pub fn is_word(&self, line: &str) -> bool {
        let line = match self.tabs {
            true => line.trim_start_matches('\t'),
            false => line,
        };
        line == self.word
    }

    /// What the word needs behind it so that no line of this text is the word: a value may hold such a line.
    pub fn longer_word(&self, text: &str) -> String {
        let mut more = String::new();
        let ends = |more: &str| {
            let mut lines = text.split('\n').filter_map(|line| line.strip_suffix(more));
            lines.any(|line| self.is_word(line))
        };
        while ends(&more) {
            more.push('_');
        }
        more
    }
}
