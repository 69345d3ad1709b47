//! Warns before submission about conventions of `xargs`, Slurm, HyperQueue or W&B that Prism does not follow,
//! because such a job could complete with a wrong result.

mod bash;
mod commands;
pub mod permissions;
mod placeholder_clash;
mod sweep;
pub mod system;

use prism_spec::{IsolationSpec, JobSpec, Submission, TASK_DIR, VolumeSpec, Work, is_of_windows};

/// Their variables, and what stands for each.
const VARIABLES: &[(&str, &str)] = &[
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

/// A line for each.
pub fn doubts(submission: &Submission) -> Vec<String> {
    let spec = &submission.spec;
    let mut all = [of_work(submission), of_earlier(spec), of_volumes(spec)].concat();
    all.extend(of_windows(submission));
    if texts(spec).any(|text| text.contains("\r\n")) {
        all.push(
            "the command has Windows line endings (CR LF), which the shell treats as part of the arguments"
                .to_owned(),
        );
    }
    all.extend(crate::volumes::doubts(spec));
    if spec.isolation.is_isolated() {
        all.extend(crate::symlinks::doubt(spec));
        all.extend(permissions::doubts(spec));
        all.extend(system::doubts(spec));
    }
    all.extend(of_first_line(spec));
    all.extend(of_own_python(submission));
    all.extend(bash::doubt(submission));
    all.extend(placeholder_clash::doubt(spec));
    all.extend(commands::doubt(spec));
    all
}

/// The words of all its commands, and the values of its variables.
pub fn texts(spec: &JobSpec) -> impl Iterator<Item = &String> {
    let commands: Vec<&Vec<String>> = match &spec.work {
        Work::Array { command, .. } | Work::Map { command, .. } => vec![command],
        Work::List { tasks } => tasks.iter().map(|task| &task.command).collect(),
        Work::Sweep(sweep) => sweep.runners.iter().map(|runner| &runner.command).collect(),
    };
    commands.into_iter().flatten().chain(spec.env.values())
}

/// Volumes that are named as from beside them, where no task is unless it goes there.
fn of_volumes(spec: &JobSpec) -> Vec<String> {
    let doubt = |volume: &VolumeSpec| {
        let name = volume.at.strip_prefix(TASK_DIR)?.strip_prefix('/')?;
        let above = format!("../{name}");
        let is_named = texts(spec).any(|text| text.contains(&above) && !text.contains("cd "));
        is_named.then(|| {
            format!("{above} is outside the volume, so files written there are lost: tasks see the volume as {name}")
        })
    };
    spec.volumes.iter().filter_map(doubt).collect()
}

/// A command whose `#!` names something else than a shell.
fn of_first_line(spec: &JobSpec) -> Option<String> {
    let texts: Vec<&String> = texts(spec).collect();
    let line = texts.windows(3).find_map(|words| {
        let first = words[2].strip_prefix("#!")?.lines().next()?;
        (words[0] == "sh" && words[1] == "-c" && !first.contains("sh")).then_some(first)
    })?;
    Some(format!(
        "`command` is run by a shell, not by {line}: move the code to a file and set `script`"
    ))
}

/// A script that `python3` runs, and whose `#!` names the interpreter of an environment.
fn of_own_python(submission: &Submission) -> Option<String> {
    let texts: Vec<&String> = texts(&submission.spec).collect();
    let script = texts.windows(2).find(|words| words[0] == "python3")?[1];
    let mut files = submission.spec.files.iter();
    let file = files.find(|file| file.path == script.trim_start_matches("./"))?;
    let line = submission.blobs.get(&file.sha256)?.strip_prefix(b"#!")?;
    let line = std::str::from_utf8(line.split(|b| *b == b'\n').next()?).ok()?;
    let program = line.split_whitespace().next()?;
    let is_of_system = ["/usr/", "/bin/"]
        .iter()
        .any(|dir| program.starts_with(dir));
    (!is_of_system).then(|| format!("{script} is run by python3, not by {program} from its #! line: to use that interpreter, put it and the script in `command`"))
}

/// A line for the shell without what stands in quotes.
fn unquoted(line: &str) -> String {
    outside(line, &['\'', '"'])
}

/// The same for these quotes only.
fn outside(line: &str, quotes: &[char]) -> String {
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

/// Whether a text for the shell asks for the value of this variable.
fn expands(text: &str, name: &str) -> bool {
    let is_whole = |rest: &str| !rest.starts_with(|c: char| c.is_alphanumeric() || c == '_');
    let is_used = |open: &str| text.split(&format!("{open}{name}")).skip(1).any(is_whole);
    is_used("${") || is_used("$")
}

/// How `parallel` and the shell write a part of an item. Nothing is put in for these.
fn of_spellings(line: &str, is_set: impl Fn(&str) -> bool) -> Option<String> {
    let mut own = ["item", "index"].into_iter();
    let of_shell = own.find(|name| expands(line, name) && !is_set(name));
    if let Some(name) = of_shell {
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
    let is_own = ["parallel ", "xargs ", "find "]
        .iter()
        .any(|program| line.contains(program));
    let of_parallel = [
        "{.}", "{/}", "{//}", "{/.}", "{#}", "{%}", "{item%", "{item#", "{item.", "/{}", " {}.",
    ];
    let stays = |word: &&str| {
        line.match_indices(*word)
            .any(|(at, _)| !line[..at].ends_with('$'))
    };
    let word = of_parallel.into_iter().find(stays).filter(|_| !is_own)?;
    if matches!(word, "{#}" | "{%}") {
        return Some(format!(
            "{word} is not substituted: use {{index}} for the task number, which counts from 0"
        ));
    }
    Some(format!(
        "{word} is not substituted: trim the item in the shell, as in f={{item}}; echo \"${{f%.*}}\""
    ))
}

/// A script among the files. Only the job's own is made fit for Linux: the others may be somebody's data.
fn of_windows(submission: &Submission) -> Option<String> {
    let file = submission.spec.files.iter().find(|file| {
        let content = submission.blobs.get(&file.sha256);
        content.is_some_and(|content| is_of_windows(&file.path, content))
    })?;
    Some(format!(
        "{0} has Windows line endings (CR LF) or a byte order mark, which break shell scripts and #! lines: run dos2unix {0}",
        file.path
    ))
}

/// Names in braces that begin with that of an earlier job, and stay as they are.
fn of_earlier(spec: &JobSpec) -> Vec<String> {
    let doubt = |after: &String| {
        let name = after.rsplit(':').next()?;
        let open = format!("{{{name}.");
        let mut used = texts(spec).flat_map(|text| text.split(&open).skip(1));
        let other = used
            .find(|rest| !rest.starts_with("best."))?
            .split_once('}')?
            .0;
        Some(format!(
            "{open}{other}}} is not substituted: a sweep provides only {open}best.NAME}}"
        ))
    };
    spec.after.iter().filter_map(doubt).collect()
}

/// A list that the command does not use, or one that it expects and does not have.
fn of_list(command: &[String], has_list: bool, reads_variable: bool) -> Option<String> {
    let line = command.join(" ");
    let has_word = |word| unquoted(&line).split_whitespace().any(|w| w == word);
    let doubt = if (has_word(":::") || has_word("::::")) && !line.contains("parallel") {
        "::: and the values after it are passed to the command as arguments; to run one task per value: printf '%s\\n' a b c | prismctl run --map - -- COMMAND {item}"
    } else if has_list && !line.contains("{item}") && !reads_variable {
        "the command does not use the input lines, and they are not appended automatically: add {item} to the command"
    } else if !has_list && has_word("{item}") {
        "{item} is not substituted because there is no input list: add --map FILE"
    } else {
        return None;
    };
    Some(doubt.to_owned())
}

/// Longest script in which is looked for others that it calls, in bytes.
const WRAPPER_MAX: usize = 16 << 10;

/// A folder in a task's home that is neither sent nor a volume: what is moved there is lost.
fn of_home(spec: &JobSpec, line: &str) -> Option<String> {
    let starts = [" ~/", ">~/", "$HOME/", "${HOME}/"];
    let named = starts.iter().flat_map(|start| line.split(start).skip(1));
    let is_end = |c: char| c.is_whitespace() || "/\"';&|)".contains(c);
    let is_given = |name: &str| {
        let places = spec.volumes.iter().map(|volume| &volume.at);
        let mut all = places.chain(spec.files.iter().map(|file| &file.path));
        all.any(|path| path == prism_spec::TASK_DIR || path.split('/').any(|part| part == name))
    };
    let name = named
        .filter_map(|rest| rest.split(is_end).next())
        .find(|name| !is_given(name))?;
    let way = match spec.isolation {
        IsolationSpec::Sandbox | IsolationSpec::MicroVm
            if spec.image != prism_spec::ImageRef::Host =>
        {
            format!("--volume ~/{name}; to use the image's home: --env HOME=/root")
        }
        IsolationSpec::Sandbox | IsolationSpec::MicroVm => format!("--volume ~/{name}"),
        IsolationSpec::None => "--env HOME".to_owned(),
    };
    (!spec.env.contains_key("HOME") && !line.contains("HOME="))
        .then(|| format!("~/{name} is in the task's temporary home directory; to use yours: {way}"))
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
    let named_in = |text: &str| -> Vec<String> {
        let files = spec.files.iter().filter(|file| text.contains(&file.path));
        let contents = files.filter_map(|file| submission.blobs.get(&file.sha256));
        contents
            .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
            .collect()
    };
    let mut scripts = named_in(&line);
    // A wrapper for sbatch calls the program that reads the variables.
    let wrappers = scripts.iter().filter(|text| text.len() <= WRAPPER_MAX);
    scripts.extend(named_in(&wrappers.cloned().collect::<Vec<_>>().join("\n")));
    let uses = |word: &str| line.contains(word) || scripts.iter().any(|text| text.contains(word));
    let unset = VARIABLES.iter().filter(|(name, _)| {
        uses(name) && !uses(&format!("{name}=")) && !spec.env.contains_key(*name)
    });
    let mut doubts: Vec<String> = unset
        .map(|(name, ours)| format!("{name} is not set by Prism; {ours}"))
        .collect();
    // A plain process without a server has them of its caller.
    let is_sandboxed = spec.isolation.is_isolated();
    for name in ["USER", "LOGNAME"].into_iter().filter(|_| is_sandboxed) {
        let is_used = std::iter::once(&*line)
            .chain(scripts.iter().map(|text| &**text))
            .any(|text| expands(text, name));
        if is_used && !uses(&format!("{name}=")) && !spec.env.contains_key(name) {
            doubts.push(format!(
                "${name} is empty in a sandbox; pass your value with --env {name}"
            ));
        }
    }
    doubts.extend(of_home(spec, &line));
    if let [.., flag, text] = &command[..]
        && flag == "-c"
        && text.starts_with('#')
        && !text.trim_end().contains('\n')
    {
        doubts.push("the whole command is a comment and runs nothing: in YAML, use `|` to keep line breaks, because `>` joins lines".to_owned());
    }
    let has_list = matches!(spec.work, Work::Map { .. });
    doubts.extend(of_list(command, has_list, uses("PRISM_MAP_ITEM")));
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
        doubts.extend(of_spellings(&line, is_set));
    }
    for word in [
        "{item}",
        "{index}",
        "$PRISM_TASK_INDEX",
        "${PRISM_TASK_INDEX}",
    ] {
        if let Some((name, _)) = spec.env.iter().find(|(_, text)| text.contains(word)) {
            doubts.push(format!("{word} is not substituted in the variable {name}; read PRISM_TASK_INDEX, or PRISM_MAP_ITEM in a map job"));
        }
    }
    doubts
}
