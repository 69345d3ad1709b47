//! Handles nested shell commands such as `bash -c "…"`, where a value is parsed twice.

use super::place::{ShellContext, ShellWriter};

/// Shells in shells that are followed; each multiplies a value's quotes.
const DEEPEST: u8 = 2;

/// What the other shell gets of that word.
#[derive(Debug)]
pub(super) struct NestedShell {
    pub place: ShellWriter,
    /// How deep in the syntax of the outer line the word stands.
    depth: usize,
}

/// Where in the outer line a character stands.
#[derive(Clone, Copy, Debug)]
pub(super) struct OuterPosition {
    pub now: ShellContext,
    pub depth: usize,
    /// How many of the innermost levels are quotes.
    pub quotes: usize,
    pub is_escaped: bool,
}

impl NestedShell {
    /// For a word that begins at `depth` of a line which is within so many `shells`.
    pub fn begin(depth: usize, shells: u8) -> Option<Box<Self>> {
        let place = ShellWriter::within(shells + 1);
        (shells < DEEPEST).then(|| Box::new(Self { place, depth }))
    }

    /// Whether what stands there goes to the other shell, and not to a command whose output does.
    pub fn gets(&self, at: OuterPosition) -> bool {
        at.depth - at.quotes == self.depth
    }

    /// Reads a character of the outer line, after which that is `depth` deep. False when the word is over.
    pub fn pass(&mut self, c: char, at: OuterPosition, depth: usize) -> bool {
        if !self.gets(at) {
            return depth >= self.depth;
        }
        let mut one = [0; 4];
        let one = &*c.encode_utf8(&mut one);
        let got = match (at.now, c) {
            (_, '\n') if at.is_escaped => "",
            (ShellContext::Double | ShellContext::Braces, _)
                if at.is_escaped && !"\"\\$`".contains(c) =>
            {
                self.place.text("\\");
                one
            }
            _ if at.is_escaped => one,
            (ShellContext::Single, '\'')
            | (ShellContext::Double | ShellContext::Braces, '"' | '\\') => "",
            (ShellContext::Words(_), '\'' | '"' | '\\') => "",
            // It stands for what a command prints.
            _ if depth > at.depth => "x",
            (ShellContext::Words(_), _) if c.is_whitespace() || ";&|<>()`".contains(c) => {
                return false;
            }
            _ => one,
        };
        self.place.text(got);
        depth >= self.depth
    }
}
