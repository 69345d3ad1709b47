//! `example`: write a ready-to-run example into a new directory. Needs no server or checkout.

use std::fs::{DirBuilder, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use clap::Args;
use prism_types::nearest;
use serde_json::{Value, json};

use crate::examples::{ALL, Example, is_program};
use crate::exit::{CliResult, Exit, Failure};
use crate::output::{CliOutput, Column, Format, Table};

/// Create an example project, or list the examples.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl example            list the examples
  prismctl example digits     create ./digits
  prismctl run digits/sweep.yaml

Existing files are never overwritten. Each example includes a README.md.
The examples use this machine's Python 3.")]
pub struct ExampleArgs {
    /// Example to create [default: list the examples]
    name: Option<String>,
}

/// Runs `prismctl example`.
///
/// # Errors
/// Fails if the example does not exist or cannot be written. No partial files are left.
pub fn run(args: &ExampleArgs, out: &CliOutput) -> CliResult {
    let Some(name) = &args.name else {
        let all: Value = ALL.iter().map(to_json).collect();
        out.doc(&all, table)?;
        if out.format == Format::Table {
            out.note("create one with: prismctl example NAME");
        }
        return Ok(Exit::Ok);
    };
    let example = find(name)?;
    write(example, Path::new("."))?;
    let next = match example.prepare {
        Some(setup) => format!(
            "cd {name} && {setup} && prismctl {} {}",
            example.command, example.run
        ),
        None => format!("prismctl {} {name}/{}", example.command, example.run),
    };
    if out.format == Format::Table {
        out.print(&format!(
            "wrote ./{}: {}\n  next: {next}\n",
            example.name, example.about
        ))?;
    } else {
        out.doc(&to_json(example), table)?;
    }
    Ok(Exit::Ok)
}

fn find(name: &str) -> Result<&'static Example, Failure> {
    let names = || ALL.iter().map(|e| e.name);
    ALL.iter().find(|e| e.name == name).ok_or_else(|| {
        // Also match prefixes, which is what people tend to remember.
        let suggestion = nearest(name, names()).or_else(|| names().find(|n| n.starts_with(name)));
        let suggestion = suggestion.map_or(String::new(), |n| format!("; did you mean {n}?"));
        Failure::usage(format!("there is no example {name:?}{suggestion}")).next("prismctl example")
    })
}

/// Writes the example into a new directory under `parent`. Leaves nothing behind on failure.
fn write(example: &Example, parent: &Path) -> Result<(), Failure> {
    let directory = parent.join(example.name);
    let next = format!(
        "prismctl {} {}/{}",
        example.command, example.name, example.run
    );
    match DirBuilder::new().create(&directory) {
        Ok(()) => {}
        Err(e) if e.kind() == ErrorKind::AlreadyExists => {
            let message = format!(
                "{} already exists; nothing was written",
                directory.display()
            );
            let run = directory.join(example.run).is_file();
            return Err(Failure::file(message).next(if run {
                next
            } else {
                "move it, or create the example in another directory".to_owned()
            }));
        }
        Err(e) => return Err(write_error(&directory, &e)),
    }
    for (name, content) in example.files {
        let path = directory.join(name);
        let mode = if is_program(content) { 0o777 } else { 0o666 };
        let file = OpenOptions::new()
            .create_new(true)
            .write(true)
            .mode(mode)
            .open(&path);
        if let Err(e) = file.and_then(|mut f| f.write_all(content)) {
            // This call just created the directory, so it is safe to remove. Report the original error.
            let _ = std::fs::remove_dir_all(&directory);
            return Err(write_error(&path, &e));
        }
    }
    Ok(())
}

fn write_error(path: &Path, e: &std::io::Error) -> Failure {
    let message = format!("cannot write {}: {e}; nothing was written", path.display());
    Failure::file(message).next("change to a writable directory and try again")
}

fn to_json(example: &Example) -> Value {
    let Example {
        name, about, run, ..
    } = example;
    json!({"name": name, "kind": example.kind, "about": about, "command": example.command, "run": format!("{name}/{run}")})
}

fn table() -> Table {
    let mut t = Table::new([
        ("name", Column::Whole),
        ("kind", Column::Whole),
        ("about", Column::Cut),
    ]);
    for example in ALL {
        t.row([example.name, example.kind.as_str(), example.about]);
    }
    t
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec_file::SpecText;
    use crate::verb::pipeline::PreparedPipeline;

    #[test]
    fn written_examples_are_valid_submissions() {
        let parent = tempfile::tempdir().unwrap();
        for example in ALL
            .iter()
            .filter(|it| it.prepare.is_none() && it.command == "run")
        {
            write(example, parent.path()).unwrap();
            let file = parent.path().join(example.name).join(example.run);
            let text = SpecText::read(&file).unwrap();
            let out = CliOutput::stdio(crate::output::Format::Table, false);
            let read = match text.is_pipeline() {
                true => PreparedPipeline::read(&text, |_, _| Ok(()), &out).map(drop),
                false => text.submission().map(drop),
            };
            read.unwrap_or_else(|e| panic!("{}: {e}", example.name));
        }
    }

    #[test]
    fn an_existing_directory_is_not_modified() {
        let parent = tempfile::tempdir().unwrap();
        let existing = parent.path().join("digits");
        std::fs::create_dir(&existing).unwrap();
        std::fs::write(existing.join("sweep.yaml"), "mine").unwrap();
        let e = write(&ALL[0], parent.path()).unwrap_err();
        assert!(e.message().contains("already exists"), "{e}");
        assert_eq!(std::fs::read(existing.join("sweep.yaml")).unwrap(), b"mine");
        assert_eq!(std::fs::read_dir(&existing).unwrap().count(), 1);
    }

    #[test]
    fn an_unknown_name_gets_a_suggestion() {
        for (wrong, right) in [("digit", "digits"), ("hello", "hello-job")] {
            let e = find(wrong).unwrap_err();
            assert!(
                e.message().contains(&format!("did you mean {right}?")),
                "{e}"
            );
        }
    }
}
