//! Handles nested shell commands such as `bash -c "…"`, where a value is parsed twice.

use super::writer::{ShellContext, ShellWriter};

/// Maximum depth of nested shells to track. Each level multiplies a value's quoting.
const NESTING_MAX: u8 = 2;

/// Tracks the script that a nested shell receives from one word of the outer script.
#[derive(Debug)]
pub(super) struct NestedShell {
    pub writer: ShellWriter,
    /// The word's nesting depth in the outer script.
    depth: usize,
}

/// The parsing context of a character in the outer script.
#[derive(Clone, Copy, Debug)]
pub(super) struct OuterPosition {
    pub context: ShellContext,
    pub depth: usize,
    /// How many of the innermost levels are quotes.
    pub quotes: usize,
    pub is_escaped: bool,
}

impl NestedShell {
    /// Starts tracking a word at `depth` in a script that is already nested in `shells` shells.
    /// Returns `None` at the nesting limit.
    pub fn start(depth: usize, shells: u8) -> Option<Box<Self>> {
        let writer = ShellWriter::at_level(shells + 1);
        (shells < NESTING_MAX).then(|| Box::new(Self { writer, depth }))
    }

    /// Whether text at this position goes directly to the nested shell rather than to a command substitution.
    pub fn receives(&self, at: OuterPosition) -> bool {
        at.depth - at.quotes == self.depth
    }

    /// Consumes a character of the outer script; `depth` is the nesting depth after it. Returns
    /// false when the word ends.
    pub fn feed(&mut self, c: char, at: OuterPosition, depth: usize) -> bool {
        if !self.receives(at) {
            return depth >= self.depth;
        }
        let mut encoded = [0; 4];
        let encoded = &*c.encode_utf8(&mut encoded);
        let forwarded = match (at.context, c) {
            (_, '\n') if at.is_escaped => "",
            (ShellContext::DoubleQuoted | ShellContext::Braces, _)
                if at.is_escaped && !"\"\\$`".contains(c) =>
            {
                self.writer.text("\\");
                encoded
            }
            _ if at.is_escaped => encoded,
            (ShellContext::SingleQuoted, '\'')
            | (ShellContext::DoubleQuoted | ShellContext::Braces, '"' | '\\') => "",
            (ShellContext::Words(_), '\'' | '"' | '\\') => "",
            // Use a placeholder for the output of a command substitution.
            _ if depth > at.depth => "x",
            (ShellContext::Words(_), _) if c.is_whitespace() || ";&|<>()`".contains(c) => {
                return false;
            }
            _ => encoded,
        };
        self.writer.text(forwarded);
        depth >= self.depth
    }
}
