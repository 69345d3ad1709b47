//! What is otherwise for a job that runs as plain processes, as far as the job shows that it matters.

use prism_spec::{Submission, TASK_DIR};

use crate::output::Out;

/// Larger files are data, and no scripts or settings.
const SCRIPT_MAX: usize = 256 << 10;

pub fn note_differences(submission: &Submission, out: &Out) {
    if !submission.spec.volumes.is_empty() {
        out.note("to a plain process a volume is a link, and never read-only: write `data/` for `find`, `-h` for `tar`, and `-L` for `cp`, whose copy is else the original");
    }
    let names_it = |file: &&prism_spec::FileSpec| {
        let content = submission.blobs.get(&file.sha256);
        let script = content.filter(|content| content.len() <= SCRIPT_MAX);
        script.is_some_and(|script| names_task_dir(&String::from_utf8_lossy(script)))
    };
    if let Some(file) = submission.spec.files.iter().find(names_it) {
        out.note(&format!(
            "{} names {TASK_DIR}, which to a plain process is this machine's own, without the task's files and volumes: write relative paths, or $HOME",
            file.path
        ));
    }
}

fn names_task_dir(text: &str) -> bool {
    let goes_on = |c: char| c.is_alphanumeric() || "_-.~".contains(c);
    text.match_indices(TASK_DIR).any(|(at, found)| {
        let begins = !text[..at].ends_with(|c| goes_on(c) || "/})".contains(c));
        begins && !text[at + found.len()..].starts_with(goes_on)
    })
}

#[cfg(test)]
mod tests {
    use super::names_task_dir;

    #[test]
    fn only_the_directory_at_the_top_counts() {
        for text in ["cd /work", "open('/work/a')", "out=/work/out"] {
            assert!(names_task_dir(text), "{text}");
        }
        for text in [
            "/worker",
            "$HOME/work/a",
            "${A}/work",
            "$(pwd)/work",
            "./work",
        ] {
            assert!(!names_task_dir(text), "{text}");
        }
    }
}
