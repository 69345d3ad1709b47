//! What a job expects of `xargs`, Slurm, HyperQueue or W&B and does not get here. It would complete with a wrong result, so this is said first.

use prism_spec::{JobSpec, Submission, SweepWork, Work};

/// Their variables, and what stands for each.
const VARIABLES: &[(&str, &str)] = &[
    ("SLURM_ARRAY_TASK_ID", "PRISM_TASK_INDEX counts from 0"),
    ("SLURM_ARRAY_TASK_COUNT", "PRISM_TASK_COUNT is"),
    ("SLURM_ARRAY_JOB_ID", "PRISM_JOB_ID is"),
    ("SLURM_JOB_ID", "PRISM_JOB_ID is"),
    ("SLURM_CPUS_PER_TASK", "OMP_NUM_THREADS is"),
    (
        "SLURM_SUBMIT_DIR",
        "a task begins beside the files that were sent",
    ),
    ("PBS_ARRAY_INDEX", "PRISM_TASK_INDEX counts from 0"),
    ("SGE_TASK_ID", "PRISM_TASK_INDEX counts from 0"),
    ("HQ_TASK_ID", "PRISM_TASK_INDEX is"),
    ("HQ_ENTRY", "PRISM_MAP_ITEM is"),
];

/// A line for each.
pub fn doubts(submission: &Submission) -> Vec<String> {
    let spec = &submission.spec;
    let (Work::Array { command, .. } | Work::Map { command, .. }) = &spec.work else {
        return spec
            .sweep()
            .map(|sweep| of_sweep(spec, sweep))
            .unwrap_or_default();
    };
    let line = command.join(" ");
    let scripts = spec.files.iter().filter(|file| line.contains(&file.path));
    let scripts = scripts.filter_map(|file| submission.blobs.get(&file.sha256));
    let scripts: Vec<_> = scripts
        .map(|bytes| String::from_utf8_lossy(bytes))
        .collect();
    let uses = |word: &str| line.contains(word) || scripts.iter().any(|text| text.contains(word));
    let unset = VARIABLES.iter().filter(|(name, _)| {
        uses(name) && !uses(&format!("{name}=")) && !spec.env.contains_key(*name)
    });
    let mut doubts: Vec<String> = unset
        .map(|(name, ours)| format!("{name} is not set here; {ours}"))
        .collect();
    if matches!(spec.work, Work::Map { .. }) && !line.contains("{item}") && !uses("PRISM_MAP_ITEM")
    {
        doubts.push("the command does not use the lines of the list, and they are not added to it: write {item} where one belongs".to_owned());
    }
    for word in ["{item}", "{index}"] {
        if let Some((name, _)) = spec.env.iter().find(|(_, text)| text.contains(word)) {
            doubts.push(format!("{word} in the variable {name} stays as it is; tasks have PRISM_TASK_INDEX, and of a list PRISM_MAP_ITEM"));
        }
    }
    doubts
}

/// Parameters that are written as variables, which are empty: every beam would run with the script's defaults. And a pipe that hides a crash.
fn of_sweep(spec: &JobSpec, sweep: &SweepWork) -> Vec<String> {
    let words = sweep.runners.iter().flat_map(|runner| &runner.command);
    let line = words.map(String::as_str).collect::<Vec<_>>().join(" ");
    let goes_on = |c: char| c.is_alphanumeric() || c == '_';
    let is_used = |name: &str| {
        line.contains(&format!("${{{name}}}"))
            || line
                .split(&format!("${name}"))
                .skip(1)
                .any(|rest| !rest.starts_with(goes_on))
    };
    let is_set = |name: &str| {
        spec.env.contains_key(name)
            || line.contains(&format!("{name}={{{name}}}"))
            || line.contains(&format!("{name}=$PRISM_"))
    };
    let names = sweep.parameters().into_iter().chain(["args".to_owned()]);
    let unset = names.filter(|name| is_used(name) && !is_set(name));
    let unset = unset.map(|name| format!("the command has the variable ${name}, which the sweep does not set: write {{{name}}}, without $"));
    let hides_failure = line.contains(" | ") && !line.contains("pipefail");
    let pipe = hides_failure.then(|| "a pipe ends as its last program does, so a beam that crashes before the `|` counts as done, and can be best: put it into a script of bash with `set -o pipefail`".to_owned());
    unset.chain(pipe).chain(slips(spec, sweep)).collect()
}

/// Names in braces in variables that are nearly those of parameters. Others may be of a format of the program's own.
fn slips(spec: &JobSpec, sweep: &SweepWork) -> Vec<String> {
    let parameters = sweep.parameters();
    let slip = |variable: &str, name: &str| {
        let near = prism_types::nearest(name, parameters.iter().map(String::as_str))?;
        (near != name).then(|| format!("{{{name}}} in the variable {variable} is no parameter, and stays as it is; did you mean {{{near}}}?"))
    };
    let each = spec.env.iter().flat_map(|(variable, text)| {
        let names = text
            .split('{')
            .skip(1)
            .filter_map(|rest| rest.split_once('}'));
        names.filter_map(move |(name, _)| slip(variable, name))
    });
    each.collect()
}
