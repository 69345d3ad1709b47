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

/// Does it.
///
/// # Errors
/// When there is no such example, or it cannot be written; then nothing of it is left.
pub fn run(args: &ExampleArgs, out: &CliOutput) -> CliResult {
    let Some(name) = &args.name else {
        let all: Value = ALL.iter().map(listed).collect();
        out.doc(&all, table)?;
        if out.format == Format::Table {
            out.note("create one with: prismctl example NAME");
        }
        return Ok(Exit::Ok);
    };
    let example = find(name)?;
    write(example, Path::new("."))?;
    let next = match example.prepare {
        Some(first) => format!(
            "cd {name} && {first} && prismctl {} {}",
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
        out.doc(&listed(example), table)?;
    }
    Ok(Exit::Ok)
}

fn find(name: &str) -> Result<&'static Example, Failure> {
    let names = || ALL.iter().map(|e| e.name);
    ALL.iter().find(|e| e.name == name).ok_or_else(|| {
        // The first part of a name is what people remember.
        let near = nearest(name, names()).or_else(|| names().find(|n| n.starts_with(name)));
        let near = near.map_or(String::new(), |n| format!("; did you mean {n}?"));
        Failure::usage(format!("there is no example {name:?}{near}")).next("prismctl example")
    })
}

/// Writes it into a new directory beneath `place`, whole or not at all.
fn write(example: &Example, place: &Path) -> Result<(), Failure> {
    let directory = place.join(example.name);
    let next = format!(
        "prismctl {} {}/{}",
        example.command, example.name, example.run
    );
    match DirBuilder::new().create(&directory) {
        Ok(()) => {}
        Err(e) if e.kind() == ErrorKind::AlreadyExists => {
            let why = format!(
                "{} already exists; nothing was written",
                directory.display()
            );
            let run = directory.join(example.run).is_file();
            return Err(Failure::file(why).next(if run {
                next
            } else {
                "move it, or create the example in another directory".to_owned()
            }));
        }
        Err(e) => return Err(refused(&directory, &e)),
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
            // The directory is ours and was made just now; the first error is the one to tell.
            let _ = std::fs::remove_dir_all(&directory);
            return Err(refused(&path, &e));
        }
    }
    Ok(())
}

fn refused(path: &Path, e: &std::io::Error) -> Failure {
    let why = format!("cannot write {}: {e}; nothing was written", path.display());
    Failure::file(why).next("change to a writable directory and try again")
}

fn listed(example: &Example) -> Value {
    let Example {
        name, about, run, ..
    } = example;
    json!({"name": name, "about": about, "command": example.command, "run": format!("{name}/{run}")})
}

fn table() -> Table {
    let mut t = Table::new([("name", Column::Whole), ("about", Column::Cut)]);
    for example in ALL {
        t.row([example.name, example.about]);
    }
    t
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_example_is_written_whole_and_reads_as_a_run() {
        let place = tempfile::tempdir().unwrap();
        for example in ALL
            .iter()
            .filter(|it| it.prepare.is_none() && it.command == "run")
        {
            write(example, place.path()).unwrap();
            let file = place.path().join(example.name).join(example.run);
            let submission = crate::spec_file::submission(&file);
            submission.unwrap_or_else(|e| panic!("{}: {e}", example.name));
        }
    }

    #[test]
    fn what_is_there_is_not_touched() {
        let place = tempfile::tempdir().unwrap();
        let own = place.path().join("digits");
        std::fs::create_dir(&own).unwrap();
        std::fs::write(own.join("sweep.yaml"), "mine").unwrap();
        let e = write(&ALL[0], place.path()).unwrap_err();
        assert!(e.message().contains("already exists"), "{e}");
        assert_eq!(std::fs::read(own.join("sweep.yaml")).unwrap(), b"mine");
        assert_eq!(std::fs::read_dir(&own).unwrap().count(), 1);
    }

    #[test]
    fn a_wrong_name_is_told_the_nearest() {
        for (wrong, right) in [("digit", "digits"), ("hello", "hello-job")] {
            let e = find(wrong).unwrap_err();
            assert!(
                e.message().contains(&format!("did you mean {right}?")),
                "{e}"
            );
        }
    }
}
