//! `prism-fuzz`: fuzzes every parser for some minutes with random seeds, or runs one parser on one input.

#![forbid(unsafe_code)]

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use prism_fuzz::{PARSERS, Parser, StopCondition, run};

const USAGE: &str =
    "usage: prism-fuzz [--minutes N] [--seed N] [--parser NAME] [--input FILE] [--save DIRECTORY]";

struct Options {
    minutes: f64,
    seed: u64,
    parser: Option<String>,
    input: Option<PathBuf>,
    save: PathBuf,
}

fn main() -> ExitCode {
    match options().and_then(|w| fuzz(&w)) {
        Ok(code) => code,
        Err(e) => {
            eprintln!("prism-fuzz: {e:#}\n{USAGE}");
            ExitCode::from(2)
        }
    }
}

fn options() -> Result<Options> {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let mut options = Options {
        minutes: 10.0,
        seed: u64::try_from(now.as_nanos() % u128::from(u64::MAX)).unwrap_or(1),
        parser: None,
        input: None,
        save: PathBuf::from("target/fuzz"),
    };
    let mut args = std::env::args().skip(1);
    while let Some(name) = args.next() {
        if name == "--help" {
            println!("{USAGE}");
            std::process::exit(0);
        }
        let value = args
            .next()
            .with_context(|| format!("{name} needs a value"))?;
        match name.as_str() {
            "--minutes" => {
                options.minutes = value.parse().context("--minutes is to be a number")?
            }
            "--seed" => options.seed = value.parse().context("--seed is to be a number")?,
            "--parser" => options.parser = Some(value),
            "--input" => options.input = Some(value.into()),
            "--save" => options.save = value.into(),
            other => bail!("unknown argument {other}"),
        }
    }
    Ok(options)
}

fn fuzz(options: &Options) -> Result<ExitCode> {
    let chosen: Vec<&Parser> = PARSERS
        .iter()
        .filter(|p| options.parser.as_ref().is_none_or(|name| name == p.name))
        .collect();
    if chosen.is_empty() {
        let names: Vec<&str> = PARSERS.iter().map(|p| p.name).collect();
        bail!("no such parser; there are {}", names.join(", "));
    }
    if let Some(path) = &options.input {
        let input = std::fs::read(path).with_context(|| format!("reading {}", path.display()))?;
        for parser in chosen {
            println!("{}: {}", parser.name, (parser.harness)()(&input));
        }
        return Ok(ExitCode::SUCCESS);
    }
    if !(0.0..=100_000.0).contains(&options.minutes) {
        bail!("--minutes is to be 0 to 100000");
    }
    // Silence the default hook: each panic is reported below with its input.
    std::panic::set_hook(Box::new(|_| {}));
    println!("seed {}", options.seed);
    let time_per_parser = Duration::from_secs_f64(options.minutes * 60.0 / chosen.len() as f64);
    let (mut inputs, mut failed) = (0, 0);
    for parser in chosen {
        let report = run(
            parser,
            options.seed,
            StopCondition::Time(Instant::now() + time_per_parser),
        );
        inputs += report.inputs;
        println!(
            "{:<22} {:>10} inputs {:>6} forms of answers, slowest {:>5} ms",
            parser.name,
            report.inputs,
            report.shapes,
            report.slowest.as_millis()
        );
        if let Some(failure) = report.failure {
            failed += 1;
            std::fs::create_dir_all(&options.save).context("making the directory for inputs")?;
            let path = options
                .save
                .join(format!("{}-{}", parser.name, options.seed));
            std::fs::write(&path, &failure.input).context("saving the input")?;
            println!("  PANIC: {}", failure.message);
            println!(
                "  again: cargo xtask fuzz --parser {} --input {}",
                parser.name,
                path.display()
            );
        }
    }
    println!("{inputs} inputs, {failed} parsers panicked");
    Ok(ExitCode::from(u8::from(failed > 0)))
}
