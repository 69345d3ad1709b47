//! `cargo xtask bench`: runs one benchmark, or runs all and writes their figures into the documentation.

mod figure;
mod options;
mod pages;
mod plan;
mod runner;
pub mod saved;

use std::fs;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Result, ensure};

use crate::plots;
use crate::repo::Repo;
use crate::test::released::RELEASES;
use options::{AllOptions, RunMode};
use runner::BenchRunner;
use saved::ResultStore;

/// Passes the arguments to `prism-bench`, unless they include `--all` or `--record`.
pub fn main(repo: &Repo, args: &[String]) -> Result<ExitCode> {
    if args.iter().any(|arg| arg == "--all") {
        return run_all(repo, AllOptions::parse(args)?);
    }
    if let [name, flag] = args
        && flag == "--record"
    {
        return record(repo, name);
    }
    let names = Vec::from_iter(args.iter().map(String::as_str));
    let runner = BenchRunner::build(repo, &RELEASES, &names)?;
    crate::run_foreground(runner.command().args(args))
}

/// Runs one benchmark and writes its blocks, which must have no figures from another run.
fn record(repo: &Repo, name: &str) -> Result<ExitCode> {
    pages::check_markers(repo)?;
    let blocks = pages::own_blocks(name)?;
    let store = ResultStore::open(repo, false)?;
    measure(repo, &store, &[name])?;
    let results = store.load_run(&[name])?;
    for (path, lines) in blocks {
        let page = pages::update(&repo.read(path)?, &lines, &results)?;
        write_files(repo, vec![(path.to_owned(), page)])?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Writes either every page and plot or none, so that they never mix two runs.
fn run_all(repo: &Repo, options: AllOptions) -> Result<ExitCode> {
    let store = ResultStore::open(repo, options.check)?;
    // Misplaced markers should not surface only after hours.
    pages::check_markers(repo)?;
    if options.mode != RunMode::SavedOnly {
        let source = saved::source_id(repo)?;
        let mut pending = plan::BENCHES.to_vec();
        if options.mode == RunMode::Resume {
            pending.retain(|name| !is_done(&store, name, &source));
            let reused = plan::BENCHES.len() - pending.len();
            eprintln!("reusing {reused} saved results");
        }
        measure(repo, &store, &pending)?;
    }
    let results = store.load_run(plan::BENCHES)?;
    let mut files = plots::draw_all(&store)?;
    for (path, blocks) in pages::render(&results)? {
        if options.check {
            println!("{blocks}");
        }
        let page = pages::replace_blocks(&repo.read(path)?, &blocks)?;
        files.push((path.to_owned(), page));
    }
    if !options.check {
        write_files(repo, files)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// A result without some figure is not done, because its peer may have been installed since.
fn is_done(store: &ResultStore, name: &str, source: &str) -> bool {
    store
        .load(name)
        .is_ok_and(|result| result["source"] == source && pages::check(name, &result).is_ok())
}

/// Runs the benchmarks and saves their results. Continues after a failure, and reports all at the end.
pub fn measure(repo: &Repo, store: &ResultStore, names: &[&str]) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    runner::refuse_overrides()?;
    let source = saved::source_id(repo)?;
    // Building a release is slow, and the published tables compare only with the last one.
    let runner = BenchRunner::build(repo, &RELEASES[RELEASES.len() - 1..], names)?;
    let mut failed = Vec::new();
    for (index, name) in names.iter().enumerate() {
        let progress = format!("[{}/{}] {name}", index + 1, names.len());
        eprintln!("{progress}: started");
        let started = Instant::now();
        let outcome = runner.measure(name, store.quick).and_then(|mut result| {
            result["source"] = source.as_str().into();
            // Saved before the check, so that a mistake in a table does not cost the measurement.
            store.save(name, &result)?;
            pages::check(name, &result)
        });
        let seconds = started.elapsed().as_secs();
        match outcome {
            Ok(()) => eprintln!("{progress}: finished in {seconds} s"),
            Err(error) => {
                eprintln!("{progress}: failed after {seconds} s: {error:#}");
                failed.push(*name);
            }
        }
    }
    ensure!(
        failed.is_empty(),
        "no page or plot was written, because these benchmarks failed: {}",
        failed.join(", ")
    );
    Ok(())
}

/// Writes each text to its path from the repository root, and prints the path.
pub fn write_files(repo: &Repo, files: Vec<(String, String)>) -> Result<()> {
    for (path, text) in files {
        fs::write(repo.root.join(&path), text)?;
        println!("{path}");
    }
    Ok(())
}
