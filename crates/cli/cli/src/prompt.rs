//! Asks the user a yes-or-no question on the terminal.

use std::io::{self, IsTerminal};

use prism_types::{Fault, Reason};

use crate::exit::Failure;
use crate::output::CliOutput;

/// Whether a person can see a question and answer it.
pub(crate) fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Fails unless the user answers yes.
pub(crate) async fn confirm(question: &str, out: &CliOutput) -> Result<(), Failure> {
    out.note(&format!("{question} [y/N]"));
    let read = || {
        let mut line = String::new();
        io::stdin().read_line(&mut line).is_ok() && is_yes(&line)
    };
    if prism_spawn::blocking(read).await.unwrap_or(false) {
        return Ok(());
    }
    Err(Failure::failed(Fault::Output, "nothing was changed").code(Reason::Cancelled.as_code()))
}

fn is_yes(answer: &str) -> bool {
    matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_explicit_yes_confirms() {
        assert!(["y\n", " YES\n"].into_iter().all(is_yes));
        assert!(!["", "\n", "n\n", "yesterday\n"].into_iter().any(is_yes));
    }
}
