//! Warns before submission about conventions of `xargs`, Slurm, HyperQueue or W&B that Prism does not follow,
//! because such a job could complete with a wrong result.

mod bash;
mod columns;
mod commands;
pub mod permissions;
mod placeholder_clash;
mod sweep;
pub mod system;

use prism_spec::{
    IsolationSpec, JobSpec, Submission, TASK_DIR, VolumeSpec, Work, has_windows_format,
};

use crate::exit::Failure;
use crate::output::CliOutput;

/// Prints the warnings about a job.
///
/// # Errors
/// Fails if the job cannot work as written.
pub fn check(submission: &Submission, out: &CliOutput) -> Result<(), Failure> {
    if let Some(why) = system::rejection(&submission.spec) {
        return Err(Failure::usage(why));
    }
    warnings(submission).iter().for_each(|it| out.note(it));
    Ok(())
}

/// Variables of other schedulers, each with advice on Prism's equivalent.
const SCHEDULER_VARIABLES: &[(&str, &str)] = &[
    (
        "SLURM_ARRAY_TASK_ID",
        "use PRISM_TASK_INDEX, which counts from 0",
    ),
    ("SLURM_ARRAY_TASK_COUNT", "use PRISM_TASK_COUNT"),
    ("SLURM_ARRAY_JOB_ID", "use PRISM_JOB_ID"),
    ("SLURM_JOB_ID", "use PRISM_JOB_ID"),
    ("SLURM_CPUS_PER_TASK", "use OMP_NUM_THREADS"),
    (
        "SLURM_SUBMIT_DIR",
        "tasks start in the directory that holds the uploaded files",
    ),
    (
        "PBS_ARRAY_INDEX",
        "use PRISM_TASK_INDEX, which counts from 0",
    ),
    ("SGE_TASK_ID", "use PRISM_TASK_INDEX, which counts from 0"),
    ("HQ_TASK_ID", "use PRISM_TASK_INDEX"),
    ("HQ_CPUS", "use OMP_NUM_THREADS for the number of CPUs"),
    (
        "HQ_SUBMIT_DIR",
        "tasks start in the directory that holds the uploaded files",
    ),
    ("HQ_ENTRY", "use PRISM_MAP_ITEM"),
];

/// Returns one line for each likely mistake in a submission.
pub fn warnings(submission: &Submission) -> Vec<String> {
    let spec = &submission.spec;
    let mut all = [
        check_work(submission),
        check_job_references(spec),
        check_volume_paths(spec),
    ]
    .concat();
    all.extend(check_line_endings(submission));
    if command_and_env_texts(spec).any(|text| text.contains("\r\n")) {
        all.push(
            "the command has Windows line endings (CR LF), which the shell treats as part of the arguments"
                .to_owned(),
        );
    }
    all.extend(crate::volumes::warnings(spec));
    if spec.isolation.is_isolated() {
        all.extend(crate::symlinks::warning(spec));
        all.extend(permissions::warnings(spec));
        all.extend(system::warnings(spec));
    }
    all.extend(check_inline_shebang(spec));
    all.extend(check_python_shebang(submission));
    all.extend(bash::warning(submission));
    all.extend(placeholder_clash::warning(spec));
    all.extend(commands::warning(spec));
    all.extend(columns::header_warning(spec));
    all
}

/// Returns the arguments of all commands in the spec, and the values of its variables.
pub fn command_and_env_texts(spec: &JobSpec) -> impl Iterator<Item = &String> {
    let commands: Vec<&Vec<String>> = match &spec.work {
        Work::Array { command, .. } | Work::Map { command, .. } => vec![command],
        Work::List { tasks } => tasks.iter().map(|task| &task.command).collect(),
        Work::Sweep(sweep) => sweep.runners.iter().map(|runner| &runner.command).collect(),
    };
    commands.into_iter().flatten().chain(spec.env.values())
}

/// Warns about `../NAME` references to a volume, which miss it unless the command changes directory.
fn check_volume_paths(spec: &JobSpec) -> Vec<String> {
    let warning = |volume: &VolumeSpec| {
        let name = volume.at.strip_prefix(TASK_DIR)?.strip_prefix('/')?;
        let via_parent = format!("../{name}");
        let is_named = command_and_env_texts(spec)
            .any(|text| text.contains(&via_parent) && !text.contains("cd "));
        is_named.then(|| {
            format!("{via_parent} is outside the volume, so files written there are lost: tasks see the volume as {name}")
        })
    };
    spec.volumes.iter().filter_map(warning).collect()
}

/// Warns about an inline command whose shebang does not name a shell.
fn check_inline_shebang(spec: &JobSpec) -> Option<String> {
    let texts: Vec<&String> = command_and_env_texts(spec).collect();
    let line = texts.windows(3).find_map(|words| {
        let first = words[2].strip_prefix("#!")?.lines().next()?;
        (words[0] == "sh" && words[1] == "-c" && !first.contains("sh")).then_some(first)
    })?;
    Some(format!(
        "`command` is run by a shell, not by {line}: move the code to a file and set `script`"
    ))
}

/// Warns if `python3` runs a script whose shebang names another environment's interpreter.
fn check_python_shebang(submission: &Submission) -> Option<String> {
    let texts: Vec<&String> = command_and_env_texts(&submission.spec).collect();
    let script = texts.windows(2).find(|words| words[0] == "python3")?[1];
    let mut files = submission.spec.files.iter();
    let file = files.find(|file| file.path == script.trim_start_matches("./"))?;
    let line = submission.blobs.get(&file.sha256)?.strip_prefix(b"#!")?;
    let line = std::str::from_utf8(line.split(|b| *b == b'\n').next()?).ok()?;
    let program = line.split_whitespace().next()?;
    let is_system = ["/usr/", "/bin/"]
        .iter()
        .any(|dir| program.starts_with(dir));
    (!is_system).then(|| format!("{script} is run by python3, not by {program} from its #! line: to use that interpreter, put it and the script in `command`"))
}

/// Removes quoted text from a shell line.
fn unquoted(line: &str) -> String {
    strip_quoted(line, &['\'', '"'])
}

/// Removes the text inside the given kinds of quotes.
fn strip_quoted(line: &str, quotes: &[char]) -> String {
    let (mut bare, mut open) = (String::new(), None);
    for c in line.chars() {
        match open {
            Some(quote) if c == quote => open = None,
            Some(quote) if quotes.contains(&quote) => {}
            Some(_) => bare.push(c),
            None if c == '\'' || c == '"' => open = Some(c),
            None => bare.push(c),
        }
    }
    bare
}

/// Whether shell text expands the variable `name`.
fn expands(text: &str, name: &str) -> bool {
    let is_whole = |rest: &str| !rest.starts_with(|c: char| c.is_alphanumeric() || c == '_');
    let is_used = |open: &str| text.split(&format!("{open}{name}")).skip(1).any(is_whole);
    is_used("${") || is_used("$")
}

/// Warns about GNU `parallel` and shell spellings of placeholders, which Prism does not substitute.
fn check_placeholder_syntax(line: &str, is_set: impl Fn(&str) -> bool) -> Option<String> {
    let mut names = ["item", "index"].into_iter();
    let shell_variable = names.find(|name| expands(line, name) && !is_set(name));
    if let Some(name) = shell_variable {
        return Some(format!(
            "${name} and ${{{name}}} are unset shell variables: write {{{name}}}, or start the command with {name}={{{name}}};"
        ));
    }
    if line.contains("{index:") && !line.contains("${index:") {
        return Some(
            "{index:…} is not substituted: format the number in the shell, as in $(printf %03d {index})"
                .to_owned(),
        );
    }
    let has_own_placeholders = ["parallel ", "xargs ", "find "]
        .iter()
        .any(|program| line.contains(program));
    let parallel_forms = [
        "{.}", "{/}", "{//}", "{/.}", "{#}", "{%}", "{item%", "{item#", "{item.", "/{}", " {}.",
    ];
    let is_literal = |word: &&str| {
        line.match_indices(*word)
            .any(|(at, _)| !line[..at].ends_with('$'))
    };
    let word = parallel_forms
        .into_iter()
        .find(is_literal)
        .filter(|_| !has_own_placeholders)?;
    if matches!(word, "{#}" | "{%}") {
        return Some(format!(
            "{word} is not substituted: use {{index}} for the task number, which counts from 0"
        ));
    }
    Some(format!(
        "{word} is not substituted: trim the item in the shell, as in f={{item}}; echo \"${{f%.*}}\""
    ))
}

/// Warns about an uploaded script in Windows format. Only the job's own script is converted,
/// because other files may be data.
fn check_line_endings(submission: &Submission) -> Option<String> {
    let file = submission.spec.files.iter().find(|file| {
        let content = submission.blobs.get(&file.sha256);
        content.is_some_and(|content| has_windows_format(&file.path, content))
    })?;
    Some(format!(
        "{0} has Windows line endings (CR LF) or a byte order mark, which break shell scripts and #! lines: run dos2unix {0}",
        file.path
    ))
}

/// Warns about placeholders that name an earlier job but are not substituted.
fn check_job_references(spec: &JobSpec) -> Vec<String> {
    let warning = |after: &String| {
        let name = after.rsplit(':').next()?;
        let open = format!("{{{name}.");
        let mut used = command_and_env_texts(spec).flat_map(|text| text.split(&open).skip(1));
        let other = used
            .find(|rest| !rest.starts_with("best."))?
            .split_once('}')?
            .0;
        Some(format!(
            "{open}{other}}} is not substituted: a sweep provides only {open}best.NAME}}"
        ))
    };
    spec.after.iter().filter_map(warning).collect()
}

/// Warns if the command ignores the input list, or expects a list that is missing.
fn check_input_list(command: &[String], has_list: bool, reads_variable: bool) -> Option<String> {
    let line = command.join(" ");
    let has_word = |word| unquoted(&line).split_whitespace().any(|w| w == word);
    let warning = if (has_word(":::") || has_word("::::")) && !line.contains("parallel") {
        "::: and the values after it are passed to the command as arguments; to run one task per value: printf '%s\\n' a b c | prismctl run --map - -- COMMAND {item}"
    } else if has_list && !line.contains("{item}") && !reads_variable {
        "the command does not use the input lines, and they are not appended automatically: add {item} to the command"
    } else if !has_list && has_word("{item}") {
        "{item} is not substituted because there is no input list: add --map FILE"
    } else {
        return None;
    };
    Some(warning.to_owned())
}

/// Maximum size of a script that is searched for calls to other scripts, in bytes.
const WRAPPER_MAX: usize = 16 << 10;

/// Warns about a path in the task's home that is neither uploaded nor a volume. Files written there are lost.
fn check_home_paths(spec: &JobSpec, line: &str) -> Option<String> {
    let starts = [" ~/", ">~/", "$HOME/", "${HOME}/"];
    let named = starts.iter().flat_map(|start| line.split(start).skip(1));
    let is_end = |c: char| c.is_whitespace() || "/\"';&|)".contains(c);
    let is_provided = |name: &str| {
        let mounts = spec.volumes.iter().map(|volume| &volume.at);
        let mut all = mounts.chain(spec.files.iter().map(|file| &file.path));
        all.any(|path| path == prism_spec::TASK_DIR || path.split('/').any(|part| part == name))
    };
    let name = named
        .filter_map(|rest| rest.split(is_end).next())
        .find(|name| !is_provided(name))?;
    let fix = match spec.isolation {
        IsolationSpec::Sandbox | IsolationSpec::MicroVm
            if spec.image != prism_spec::ImageRef::Host =>
        {
            format!("--volume ~/{name}; to use the image's home: --env HOME=/root")
        }
        IsolationSpec::Sandbox | IsolationSpec::MicroVm => format!("--volume ~/{name}"),
        IsolationSpec::None => "--env HOME".to_owned(),
    };
    (!spec.env.contains_key("HOME") && !line.contains("HOME="))
        .then(|| format!("~/{name} is in the task's temporary home directory; to use yours: {fix}"))
}

fn check_work(submission: &Submission) -> Vec<String> {
    let spec = &submission.spec;
    let (Work::Array { command, .. } | Work::Map { command, .. }) = &spec.work else {
        let warnings = spec.sweep().map(|sweep| sweep::warnings(submission, sweep));
        return warnings.unwrap_or_default();
    };
    let line = command.join(" ");
    let files_named_in = |text: &str| -> Vec<String> {
        let files = spec.files.iter().filter(|file| text.contains(&file.path));
        let contents = files.filter_map(|file| submission.blobs.get(&file.sha256));
        contents
            .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
            .collect()
    };
    let mut scripts = files_named_in(&line);
    // A wrapper for sbatch calls the program that reads the variables.
    let wrappers = scripts.iter().filter(|text| text.len() <= WRAPPER_MAX);
    scripts.extend(files_named_in(
        &wrappers.cloned().collect::<Vec<_>>().join("\n"),
    ));
    let uses = |word: &str| line.contains(word) || scripts.iter().any(|text| text.contains(word));
    let unset = SCHEDULER_VARIABLES.iter().filter(|(name, _)| {
        uses(name) && !uses(&format!("{name}=")) && !spec.env.contains_key(*name)
    });
    let mut found: Vec<String> = unset
        .map(|(name, advice)| format!("{name} is not set by Prism; {advice}"))
        .collect();
    // An unsandboxed local task inherits these variables from the caller.
    let is_sandboxed = spec.isolation.is_isolated();
    for name in ["USER", "LOGNAME"].into_iter().filter(|_| is_sandboxed) {
        let is_used = std::iter::once(&*line)
            .chain(scripts.iter().map(|text| &**text))
            .any(|text| expands(text, name));
        if is_used && !uses(&format!("{name}=")) && !spec.env.contains_key(name) {
            found.push(format!(
                "${name} is empty in a sandbox; pass your value with --env {name}"
            ));
        }
    }
    found.extend(check_home_paths(spec, &line));
    if let [.., flag, text] = &command[..]
        && flag == "-c"
        && text.starts_with('#')
        && !text.trim_end().contains('\n')
    {
        found.push("the whole command is a comment and runs nothing: in YAML, use `|` to keep line breaks, because `>` joins lines".to_owned());
    }
    let has_list = matches!(spec.work, Work::Map { .. });
    match spec.project.columns.is_empty() {
        true => found.extend(check_input_list(command, has_list, uses("PRISM_MAP_ITEM"))),
        false => found.extend(columns::unused_warning(spec, &line, uses)),
    }
    let is_set = |name: &str| {
        let sets = [
            format!("{name}="),
            format!("for {name} "),
            format!("read {name}"),
            format!("-r {name}"),
        ];
        sets.iter().any(|set| line.contains(set)) || spec.env.contains_key(name)
    };
    if spec.task_count() > 1 || has_list {
        found.extend(check_placeholder_syntax(&line, is_set));
    }
    found.extend(check_env_placeholders(spec));
    found
}

/// Warns about placeholders in variables. Of all jobs, only a map with columns substitutes them.
fn check_env_placeholders(spec: &JobSpec) -> Vec<String> {
    let mut found = Vec::new();
    for word in [
        "{item}",
        "{index}",
        "$PRISM_TASK_INDEX",
        "${PRISM_TASK_INDEX}",
    ] {
        if let Some((name, _)) = spec.env.iter().find(|(_, text)| text.contains(word))
            && (spec.project.columns.is_empty() || word.starts_with('$'))
        {
            found.push(format!("{word} is not substituted in the variable {name}; read PRISM_TASK_INDEX, or PRISM_MAP_ITEM in a map job"));
        }
    }
    found
}
