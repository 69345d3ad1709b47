//! Detects words that the shell does not split: assignments, redirection targets, `case` subjects and `[[ ]]` operands.

/// Words that can be followed by a command or an assignment.
const BEFORE_ASSIGNMENT: &[&str] = &[
    "!", "{", "declare", "do", "elif", "else", "env", "export", "if", "local", "readonly", "then",
    "time", "until", "while",
];

/// Builtins whose arguments are only options, names and assignments.
const DECLARATION_BUILTINS: &[&str] = &["declare", "export", "local", "readonly", "typeset"];

/// A line continuation, which the shell removes.
const LINE_CONTINUATION: &str = "\\\n";

/// The role of the current word in its command.
#[derive(Debug, Default)]
pub(super) struct WordRole {
    /// The word's start offset. `command` is the start offset of its command.
    start: usize,
    command: usize,
    /// Whether the word follows the program name.
    is_argument: bool,
    is_redirected: bool,
    is_declared: bool,
    follows_case: bool,
    is_in_test: bool,
    /// Number of open `case` statements.
    cases: u32,
}

impl WordRole {
    /// Creates the state for a command that begins at `start`.
    pub fn at(start: usize) -> Self {
        Self {
            start,
            command: start,
            ..Self::default()
        }
    }

    /// Consumes an unquoted character that follows `line`.
    pub fn feed(&mut self, c: char, line: &str) {
        let word = self.word(line);
        match (word, c) {
            ("]]", ' ' | '\t' | '\n' | ';' | '&' | '|' | ')') => self.is_in_test = false,
            _ if self.is_argument || self.is_redirected || self.is_declared => {}
            ("[[", ' ' | '\t' | '\n') => self.is_in_test = true,
            ("case", ' ' | '\t') => self.cases += 1,
            ("esac", ' ' | '\t' | '\n' | ';' | '&' | '|' | ')' | '<' | '>') => {
                self.cases = self.cases.saturating_sub(1);
            }
            _ => {}
        }
        match c {
            // A command substitution is tracked by its own `WordRole`.
            '(' if line.ends_with('$') => return,
            '&' | '|' if line.ends_with(['<', '>']) => {}
            ';' | '&' | '|' | '(' | '\n' => self.begin_command(line),
            ')' if self.is_in_case() || line.trim_end().ends_with('(') => self.begin_command(line),
            '<' | '>' => self.is_redirected = true,
            ' ' | '\t' if word.is_empty() => {}
            ' ' | '\t' if word == "{" && self.is_function(line) => self.begin_command(line),
            ' ' | '\t' => {
                let is_file = std::mem::take(&mut self.is_redirected);
                let is_program = !is_file && !self.is_argument && !self.is_declared;
                self.follows_case = is_program && word == "case";
                self.is_declared |= is_program && DECLARATION_BUILTINS.contains(&word);
                self.is_argument |= !self.is_declared
                    && !is_file
                    && !is_assignment(word)
                    && !BEFORE_ASSIGNMENT.contains(&word);
            }
            _ => return,
        }
        self.start = line.len() + 1;
    }

    fn begin_command(&mut self, line: &str) {
        *self = Self {
            cases: self.cases,
            is_in_test: self.is_in_test,
            ..Self::at(line.len() + 1)
        };
    }

    fn is_function(&self, line: &str) -> bool {
        let command = line.get(self.command..).unwrap_or_default();
        command.trim_start().starts_with("function ")
    }

    /// Whether a `)` may end a pattern.
    pub fn is_in_case(&self) -> bool {
        self.cases > 0
    }

    /// Whether the text after `line` belongs to a word that the shell does not split.
    pub fn is_one_word(&self, line: &str) -> bool {
        self.is_redirected
            || self.follows_case
            || self.is_in_test
            || (!self.is_argument && is_assignment(self.word(line)))
    }

    /// Whether the text after `line` is a script for a nested shell or `trap`.
    pub fn starts_nested_script(&self, line: &str) -> bool {
        const COMMAND_BYTES_MAX: usize = 512;
        let before = line.get(self.command..).unwrap_or_default();
        if before.len() > COMMAND_BYTES_MAX || !self.word(line).is_empty() {
            return false;
        }
        let before = before.replace(LINE_CONTINUATION, "");
        let words = before
            .split_whitespace()
            .skip_while(|word| is_assignment(word));
        let words: Vec<String> = words.chain(["line"]).map(str::to_owned).collect();
        let is_keyword =
            |word: &&String| BEFORE_ASSIGNMENT.contains(&word.as_str()) || *word == "--";
        let is_trap = words
            .iter()
            .filter(|word| !is_keyword(word))
            .eq(["trap", "line"]);
        is_trap || super::script_indices(&words).any(|at| at == words.len() - 1)
    }

    fn word<'a>(&self, line: &'a str) -> &'a str {
        let word = line.get(self.start..).unwrap_or_default();
        word.trim_start_matches(LINE_CONTINUATION)
            .trim_end_matches(LINE_CONTINUATION)
    }
}

fn is_assignment(word: &str) -> bool {
    let name = word
        .bytes()
        .take_while(|b| b.is_ascii_alphanumeric() || *b == b'_')
        .count();
    let rest = &word[name..];
    let after_index = rest.strip_prefix('[').and_then(|rest| rest.split_once(']'));
    let rest = after_index.map_or(rest, |(_, rest)| rest);
    name > 0 && (rest.starts_with('=') || rest.starts_with("+="))
}
