//! Runs a subcommand on several names, continuing when one of them fails.

use crate::exit::{Exit, Failure};
use crate::output::CliOutput;

/// Does it to each, and ends as the first failure, if there is any, once all had their turn. `done` is the word for it, as in `cancelled`;
/// `list` shows how they are.
///
/// # Errors
/// When it failed for some of them, or the server could not be reached.
pub async fn each(
    names: &[String],
    words: (&str, &str),
    out: &CliOutput,
    one: impl AsyncFn(&str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let all = in_turn(names, words, out, one);
    match names.len() {
        1 => all.await,
        _ => out.merge_documents(all).await,
    }
}

async fn in_turn(
    names: &[String],
    (done, list): (&str, &str),
    out: &CliOutput,
    one: impl AsyncFn(&str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut failed = Vec::new();
    for name in names {
        match one(name).await {
            Err(e) if names.len() > 1 && e.reason().is_some() && e.exit() != Exit::Unreachable => {
                out.note(&format!("{name}: {}", e.message()));
                failed.push(e);
            }
            done => done?,
        }
    }
    let count = failed.len();
    let state = match failed.iter().any(Failure::is_after_change) {
        true => "",
        false => "; nothing was changed for those",
    };
    match failed.into_iter().next() {
        None => Ok(()),
        Some(first) => {
            let all = names.len();
            let text = format!("{count} of {all} not {done} (see above){state}");
            Err(first.with_message(text).next(list))
        }
    }
}
