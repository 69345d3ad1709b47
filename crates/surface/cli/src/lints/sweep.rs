//! Warns about mistakes that would let a sweep complete with the wrong best beam (trial).

use prism_spec::{JobSpec, Runner, Submission, SweepWork, parameter_variable, placeholders};

/// A line for each.
pub fn doubts(submission: &Submission, sweep: &SweepWork) -> Vec<String> {
    let spec = &submission.spec;
    let words = sweep.runners.iter().flat_map(|runner| &runner.command);
    let line = words.map(String::as_str).collect::<Vec<_>>().join(" ");
    let mut all = [as_variables(spec, sweep, &line), slips(spec, sweep)].concat();
    if all.is_empty() {
        let each = sweep.runners.iter();
        all.extend(each.filter_map(|runner| unused(submission, sweep, runner)));
    }
    all.extend(in_aggregate(spec, sweep));
    if line.contains(" | ") && !line.contains("pipefail") {
        all.push("a pipeline exits with the status of its last command, so a beam that crashes before the `|` counts as completed and can be ranked best: use a bash script with `set -o pipefail`".to_owned());
    }
    let is_batch = |name: &String| name == "bs" || name.to_lowercase().contains("batch");
    if let Some(name) = sweep
        .early_stop
        .as_ref()
        .and_then(|_| sweep.parameters().into_iter().find(is_batch))
    {
        all.push(format!("early stopping compares beams after the same number of metric reports: because {name} varies, print the metric once per epoch, not once per step"));
    }
    all
}

/// Placeholders that pass every parameter.
const WHOLE_POINT: [&str; 2] = ["args", "args_no_hyphens"];

/// Parameters that are neither passed nor read by a file that is sent. Of a program that is not sent nothing is known.
fn unused(submission: &Submission, sweep: &SweepWork, runner: &Runner) -> Option<String> {
    let spec = &submission.spec;
    let (line, own) = (runner.command.join(" "), &runner.files);
    let files: Vec<_> = spec.files.iter().chain(own).collect();
    let passed = spec
        .env
        .values()
        .fold(line.clone(), |all, text| all + " " + text);
    if !files.iter().any(|file| line.contains(&file.path))
        || WHOLE_POINT.iter().any(|name| is_passed(&passed, name))
    {
        return None;
    }
    let sent = files
        .iter()
        .filter_map(|file| submission.blobs.get(&file.sha256))
        .map(|bytes| String::from_utf8_lossy(bytes));
    let texts: Vec<_> = sent.chain([passed.as_str().into()]).collect();
    let mut names = sweep.parameters();
    names.retain(|name| name != "generation" && !is_passed(&passed, name));
    names.retain(|name| !texts.iter().any(|text| reads(text, name)));
    let first = names.first()?;
    let who = match sweep.runners.len() {
        1 => "the script".to_owned(),
        _ => format!("the runner {}", runner.name),
    };
    Some(format!(
        "{who} does not seem to receive {}: pass them all with {{args}} in a `command`, one with {{{first}}}, or read params.json or {}",
        names.join(", "),
        parameter_variable(first)
    ))
}

/// Names in braces in the command of the aggregate, which has no point.
fn in_aggregate(spec: &JobSpec, sweep: &SweepWork) -> Option<String> {
    let line = sweep.aggregate.as_ref()?.command.join(" ");
    let of_best = ["{best.".to_owned(), format!("{{{}.best.", spec.name)];
    let is_used = of_best.iter().any(|open| line.contains(open))
        || sweep.parameters().iter().any(|name| is_passed(&line, name));
    is_used.then(|| format!(
        "placeholders are not substituted in the aggregate command: read results.json, or use {{{0}.best.NAME}} in a job with `after: [{0}]`",
        spec.name
    ))
}

fn is_passed(text: &str, name: &str) -> bool {
    placeholders(text).any(|used| used == name)
}

/// Whether a script reads a parameter by its variable, or all of them.
fn reads(script: &str, name: &str) -> bool {
    let variable = parameter_variable(name);
    let own = variable.trim_start_matches("PRISM_PARAM_");
    let is_it = |rest: &str| match rest.strip_prefix('_') {
        // The rest of the name may be computed.
        Some(rest) => {
            let name = rest
                .split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
                .next();
            name.is_none_or(|name| name == own || name.is_empty() || name.ends_with('_'))
        }
        None => true,
    };
    script.contains("params.json") || script.split("PRISM_PARAM").skip(1).any(is_it)
}

/// Parameters that are written as variables, which are empty: every beam would run with the script's defaults.
fn as_variables(spec: &JobSpec, sweep: &SweepWork, line: &str) -> Vec<String> {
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
    let names = sweep
        .parameters()
        .into_iter()
        .chain(WHOLE_POINT.map(str::to_owned));
    let unset = names.filter(|name| is_used(name) && !is_set(name));
    unset.map(|name| format!("the command uses the variable ${name}, which the sweep does not set: write {{{name}}}, without $")).collect()
}

/// Names in braces in variables that are nearly those of parameters. Others may be of a format of the program's own.
fn slips(spec: &JobSpec, sweep: &SweepWork) -> Vec<String> {
    let parameters = sweep.parameters();
    let slip = |variable: &str, name: &str| {
        let near = prism_types::nearest(name, parameters.iter().map(String::as_str))?;
        (near != name).then(|| format!("{{{name}}} in the variable {variable} is not a parameter and is not substituted; did you mean {{{near}}}?"))
    };
    let each = spec.env.iter().flat_map(|(variable, text)| {
        placeholders(text).filter_map(move |name| slip(variable, name))
    });
    each.collect()
}
