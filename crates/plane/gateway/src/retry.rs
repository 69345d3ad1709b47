//! Handler for `POST /jobs/{id}/retry`, optionally with new limits.

use std::fmt::Display;
use std::sync::Arc;

use prism_spec::NewLimits;
use prism_state::Command;
use prism_types::{JobId, parse_duration};

use crate::app::App;
use crate::ask::Ask;
use crate::refuse::{Answered, Refusal};

pub(crate) async fn command(
    app: &App,
    ask: &Ask,
    id: JobId,
    tasks: Option<Vec<u32>>,
) -> Answered<Command> {
    let label = |text: &str| {
        text.split_once('=')
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .ok_or("expected KEY=VALUE")
    };
    let limits = NewLimits {
        cpu: parameter(ask, "cpu", str::parse)?,
        memory: parameter(ask, "memory", str::parse)?,
        disk: parameter(ask, "disk", str::parse)?,
        timeout: parameter(ask, "timeout", |text| {
            (text != "none").then(|| parse_duration(text)).transpose()
        })?,
        concurrency: parameter(ask, "concurrency", |text| {
            (text != "none").then(|| text.parse()).transpose()
        })?,
        retries: parameter(ask, "retries", str::parse)?,
        priority: parameter(ask, "priority", str::parse)?,
        labels: ask
            .query
            .every("label")
            .map(label)
            .collect::<Result<_, _>>()
            .map_err(|why| wrong("label", why))?,
    };
    if limits == NewLimits::default() {
        return Ok(
            tasks.map_or(Command::RetryJob { id }, |tasks| Command::RetryTasks {
                id,
                tasks,
            }),
        );
    }
    let old = app
        .control
        .read(|s| s.job(id).map(|job| job.spec().clone()))
        .await;
    let old = old.ok_or_else(|| Refusal::not_found(format!("job {id} no longer exists")))?;
    let spec = Arc::new(old.with_limits(limits).map_err(Refusal::invalid)?);
    Ok(Command::RetryWith { id, spec, tasks })
}

fn parameter<T, E: Display>(
    ask: &Ask,
    name: &str,
    read: impl Fn(&str) -> Result<T, E>,
) -> Answered<Option<T>> {
    ask.query
        .text(name)
        .map(read)
        .transpose()
        .map_err(|why| wrong(name, why))
}

fn wrong(name: &str, why: impl Display) -> Refusal {
    Refusal::invalid(format!("query parameter {name}: {why}")).detail("field", name)
}
