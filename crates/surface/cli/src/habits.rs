//! What a job expects of `xargs`, Slurm, HyperQueue or W&B and does not get here. It would complete with a wrong result, so this is said first.

mod bash;
mod commands;
mod own_names;
pub mod permissions;
mod sweep;
pub mod system;

use prism_spec::{IsolationSpec, JobSpec, Submission, TASK_DIR, VolumeSpec, Work, is_of_windows};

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
    ("HQ_CPUS", "OMP_NUM_THREADS says how many there are"),
    (
        "HQ_SUBMIT_DIR",
        "a task begins beside the files that were sent",
    ),
    ("HQ_ENTRY", "PRISM_MAP_ITEM is"),
];

/// A line for each.
pub fn doubts(submission: &Submission) -> Vec<String> {
    let spec = &submission.spec;
    let mut all = [of_work(submission), of_earlier(spec), of_volumes(spec)].concat();
    all.extend(of_windows(submission));
    if texts(spec).any(|text| text.contains("\r\n")) {
        all.push(
            "its command has line ends of Windows (CR LF), which a shell takes for a part of words"
                .to_owned(),
        );
    }
    all.extend(crate::volumes::doubts(spec));
    if spec.isolation == IsolationSpec::Sandbox {
        all.extend(crate::links::doubt(spec));
        all.extend(permissions::doubts(spec));
        all.extend(system::doubts(spec));
    }
    all.extend(of_first_line(spec));
    all.extend(of_own_python(submission));
    all.extend(bash::doubt(submission));
    all.extend(own_names::doubt(spec));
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
            format!("{above} is not the volume, and what is written there is lost: tasks see that as {name}")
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
        "a `command` is read by a shell, not by {line}: put it into a file, and name that as `script`"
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
    (!is_of_system).then(|| format!("{script} is run by python3, not by the {program} of its first line: for that, name both in a `command`"))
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
            "${name} and ${{{name}}} are the shell's, and empty: write {{{name}}}, or begin with {name}={{{name}}};"
        ));
    }
    if line.contains("{index:") && !line.contains("${index:") {
        return Some(
            "{index:…} stays as it is: write the number in the shell, as in $(printf %03d {index})"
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
            "{word} stays as it is: a task's number is {{index}}, from 0"
        ));
    }
    Some(format!(
        "{word} stays as it is: cut an item in the shell, as in f={{item}}; echo \"${{f%.*}}\""
    ))
}

/// A script among the files. Only the job's own is made fit for Linux: the others may be somebody's data.
fn of_windows(submission: &Submission) -> Option<String> {
    let file = submission.spec.files.iter().find(|file| {
        let content = submission.blobs.get(&file.sha256);
        content.is_some_and(|content| is_of_windows(&file.path, content))
    })?;
    Some(format!(
        "{0} was written on Windows, and a shell or its #! line takes the line ends (CR LF) or its first bytes for a part of words: dos2unix {0}",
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
            "{open}{other}}} stays as it is: of a sweep only {open}best.NAME}} is put in"
        ))
    };
    spec.after.iter().filter_map(doubt).collect()
}

/// A list that the command does not use, or one that it expects and does not have.
fn of_list(command: &[String], has_list: bool, reads_variable: bool) -> Option<String> {
    let line = command.join(" ");
    let has_word = |word| unquoted(&line).split_whitespace().any(|w| w == word);
    let doubt = if (has_word(":::") || has_word("::::")) && !line.contains("parallel") {
        "::: and what follows are arguments of the command; for a task each: printf '%s\\n' a b c | prismctl run --map - -- COMMAND {item}"
    } else if has_list && !line.contains("{item}") && !reads_variable {
        "the command does not use the lines of the list, and they are not added to it: write {item} where one belongs"
    } else if !has_list && has_word("{item}") {
        "{item} stays as it is, as there is no list: give one with --map FILE"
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
        IsolationSpec::Sandbox if spec.image != prism_spec::ImageRef::Host => {
            format!("--volume ~/{name}; for the image's: --env HOME=/root")
        }
        IsolationSpec::Sandbox => format!("--volume ~/{name}"),
        IsolationSpec::None => "--env HOME".to_owned(),
    };
    (!spec.env.contains_key("HOME") && !line.contains("HOME=")).then(|| {
        format!("~/{name} is in the task's own home, which goes with it; for yours: {way}")
    })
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
        .map(|(name, ours)| format!("{name} is not set here; {ours}"))
        .collect();
    // A plain process without a server has them of its caller.
    let is_sandboxed = spec.isolation == IsolationSpec::Sandbox;
    for name in ["USER", "LOGNAME"].into_iter().filter(|_| is_sandboxed) {
        let is_used = std::iter::once(&*line)
            .chain(scripts.iter().map(|text| &**text))
            .any(|text| expands(text, name));
        if is_used && !uses(&format!("{name}=")) && !spec.env.contains_key(name) {
            doubts.push(format!(
                "${name} is empty in a sandbox; --env {name} gives it yours"
            ));
        }
    }
    doubts.extend(of_home(spec, &line));
    if let [.., flag, text] = &command[..]
        && flag == "-c"
        && text.starts_with('#')
        && !text.trim_end().contains('\n')
    {
        doubts.push("the command is one comment, and runs nothing: in YAML `|` keeps lines apart, `>` joins them".to_owned());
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
            doubts.push(format!("{word} in the variable {name} stays as it is; tasks have PRISM_TASK_INDEX, and of a list PRISM_MAP_ITEM"));
        }
    }
    doubts
}
