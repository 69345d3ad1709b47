//! The CLI's table of the kinds of work. Help, `apply`, `ls`, completion and the examples
//! are derived from it, so a new [`WorkType`] does not compile until it has a row here.

use prism_api::WorkType;

/// The CLI's row for one kind. The kind's word is also its subcommand.
#[derive(Debug)]
pub struct KindRow {
    /// The command that creates it from a file, which is its last argument.
    pub create: &'static [&'static str],
    /// The key at the top of its files, if it has one of its own.
    pub file_key: Option<&'static str>,
    /// The top-level commands that its subcommand also offers, limited to this kind.
    pub common_verbs: &'static [&'static str],
    /// The subcommands of `job` that its subcommand also offers.
    pub job_verbs: &'static [&'static str],
}

/// Returns the row of a kind.
pub const fn row(kind: WorkType) -> KindRow {
    const ENTER: &[&str] = &["exec", "cp", "forward"];
    const JOB: &[&str] = &["logs", "wait", "results", "retry"];
    type Words = &'static [&'static str];
    let (create, file_key, common_verbs, job_verbs): (Words, _, Words, Words) = match kind {
        WorkType::Job => (&["job", "submit"], Some("job"), ENTER, &[]),
        WorkType::Sweep => (&["sweep", "run"], Some("sweep"), ENTER, JOB),
        WorkType::Pipeline => (&["pipeline", "submit"], Some("pipeline"), &["logs"], &[]),
        WorkType::Schedule => (&["job", "submit"], None, &["logs"], &[]),
        WorkType::Workload => (
            &["workload", "apply"],
            Some("workload"),
            &["wait", "cp", "forward"],
            &[],
        ),
        WorkType::Stack => (&["stack", "up", "--file"], Some("services"), &[], &[]),
        WorkType::Build => (&["build", "--file"], None, &["wait"], &[]),
        WorkType::Sandbox => (&["sandbox", "create"], Some("sandbox"), &[], &[]),
        WorkType::Agent => (
            &["agent", "run"],
            Some("agent"),
            &["wait", "exec", "cp", "forward"],
            &[],
        ),
    };
    KindRow {
        create,
        file_key,
        common_verbs,
        job_verbs,
    }
}

/// Those of `get`, `rm`, `stop`, `start`, `restart` and `rollback` that a subcommand gets from the
/// top level, because they apply to its kind and it has none of its own.
pub fn manage_verbs(noun: &str) -> &'static [&'static str] {
    match noun {
        "job" | "sweep" => &["stop", "start", "restart"],
        "pipeline" => &["stop"],
        "schedule" | "agent" => &["stop", "start"],
        "sandbox" => &["restart"],
        "app" => &["stop", "start", "restart", "rollback", "rm"],
        _ => &[],
    }
}

/// Leaves the rarer flags to `--help`, so that `-h` fits on a screen.
fn hide_if_rare(flag: clap::Arg) -> clap::Arg {
    let is_rare = matches!(
        flag.get_long(),
        Some("detach" | "time-limit" | "accept-data-loss")
    );
    flag.hide_short_help(is_rare)
}

/// Adds the shared verbs to each kind's subcommand.
pub fn add_shared_verbs(mut root: clap::Command) -> clap::Command {
    for kind in WorkType::ALL {
        let (row, job) = (row(*kind), root.find_subcommand("job"));
        let common = row.common_verbs.iter().map(|it| root.find_subcommand(it));
        let of_job = row.job_verbs.iter().map(|it| job?.find_subcommand(it));
        // Without a position, clap lists them after the kind's own subcommands.
        let verbs = of_job.chain(common).flatten();
        let verbs = Vec::from_iter(verbs.map(|it| it.clone().display_order(999)));
        root = root.mut_subcommand(kind.as_str(), |noun| noun.subcommands(verbs));
    }
    for noun in WorkType::ALL.iter().map(|it| it.as_str()).chain(["app"]) {
        let verbs = manage_verbs(noun)
            .iter()
            .filter_map(|it| root.find_subcommand(it));
        // The text after the help is about other kinds.
        let verbs = verbs.map(|it| it.clone().display_order(999).after_help(None::<&str>));
        let verbs = Vec::from_iter(verbs.map(|it| it.mut_args(hide_if_rare)));
        root = root.mut_subcommand(noun, |noun| noun.subcommands(verbs));
    }
    root
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;

    #[test]
    fn every_kind_has_the_same_basic_verbs_and_flags() {
        let root = Cli::definition();
        for kind in WorkType::ALL {
            let noun = root.find_subcommand(kind.as_str()).unwrap();
            for (verb, flags) in [
                ("get", &[][..]),
                ("ls", &["limit", "watch"]),
                ("logs", &["follow", "tail", "grep"]),
            ] {
                let verb = noun.find_subcommand(verb);
                let verb = verb.unwrap_or_else(|| panic!("{kind} lacks a verb with {flags:?}"));
                for flag in flags {
                    let has_flag = verb.get_arguments().any(|it| it.get_long() == Some(flag));
                    assert!(has_flag, "{kind} {}: --{flag}", verb.get_name());
                }
            }
        }
    }

    #[test]
    fn every_shared_verb_exists() {
        let root = Cli::definition();
        for kind in WorkType::ALL {
            let (noun, row) = (root.find_subcommand(kind.as_str()).unwrap(), row(*kind));
            for verb in row.common_verbs.iter().chain(row.job_verbs) {
                assert!(noun.find_subcommand(verb).is_some(), "{kind} {verb}");
            }
        }
    }

    #[test]
    fn every_kind_has_an_example() {
        for kind in WorkType::ALL {
            let has_example = crate::examples::ALL.iter().any(|it| it.kind == *kind);
            assert!(has_example, "{kind}");
        }
    }
}
