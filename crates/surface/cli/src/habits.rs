//! What a job expects of `xargs`, Slurm, HyperQueue or W&B and does not get here. It would complete with a wrong result, so this is said first.

mod sweep;

use prism_spec::{JobSpec, Submission, Work};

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
    [of_work(submission), of_earlier(&submission.spec)].concat()
}

/// Names in braces that begin with that of an earlier job, and stay as they are.
fn of_earlier(spec: &JobSpec) -> Vec<String> {
    let commands: Vec<&Vec<String>> = match &spec.work {
        Work::Array { command, .. } | Work::Map { command, .. } => vec![command],
        Work::List { tasks } => tasks.iter().map(|task| &task.command).collect(),
        Work::Sweep(sweep) => sweep.runners.iter().map(|runner| &runner.command).collect(),
    };
    let texts = || commands.iter().copied().flatten().chain(spec.env.values());
    let doubt = |after: &String| {
        let name = after.rsplit(':').next()?;
        let open = format!("{{{name}.");
        let mut used = texts().flat_map(|text| text.split(&open).skip(1));
        let other = used
            .find(|rest| !rest.starts_with("best."))?
            .split_once('}')?
            .0;
        Some(format!(
            "{open}{other}}} stays as it is: of a sweep only {open}best.NAME}} is put in"
        ))
    };
    spec.after.iter().filter_map(doubt).collect()
}

fn of_work(submission: &Submission) -> Vec<String> {
    let spec = &submission.spec;
    let (Work::Array { command, .. } | Work::Map { command, .. }) = &spec.work else {
        return spec
            .sweep()
            .map(|sweep| sweep::doubts(submission, sweep))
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
