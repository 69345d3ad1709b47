//! Decodes the `type` field of an agent spec.

use prism_types::agent::{AgentName, UpgradePolicy};

use super::schedule::{policy, time_zone};
use crate::cursor::Cursor;
use crate::error::SpecError;
use crate::{AgentTypeSpec, ScheduleSpec};

pub(super) fn agent_type(table: &Cursor<'_>) -> Result<AgentTypeSpec, SpecError> {
    table.check_fields(
        "a table such as {upgrade: waiting}",
        &["upgrade", "max_failure_percent", "schedule"],
    )?;
    let defaults = AgentTypeSpec::default();
    let (schedule, key) = table.optional("schedule", schedule)?.unzip();
    Ok(AgentTypeSpec {
        upgrade: table
            .optional("upgrade", |c| policy(c, UpgradePolicy::ALL))?
            .unwrap_or(defaults.upgrade),
        max_failure_percent: table
            .optional("max_failure_percent", |c| c.count(0, 100))?
            .map_or(defaults.max_failure_percent, |percent| percent as u8),
        schedule,
        schedule_key: key.flatten(),
    })
}

fn schedule(table: &Cursor<'_>) -> Result<(ScheduleSpec, Option<String>), SpecError> {
    table.check_fields(
        "a table such as {cron: \"0 3 * * *\"}",
        &["cron", "time_zone", "key"],
    )?;
    let (cron, zone) = (
        table.require("cron")?,
        table.optional("time_zone", time_zone)?,
    );
    let timing = AgentTypeSpec::timing(
        cron.text("a cron expression", 256)?,
        zone.as_deref().unwrap_or("UTC"),
    );
    timing.check_cron().map_err(|why| cron.error(why))?;
    Ok((timing, table.optional("key", key)?))
}

fn key(c: &Cursor<'_>) -> Result<String, SpecError> {
    let key = c.scalar("a key or *", 4_096)?;
    if key.contains('/') {
        return Err(c.error("expected a key without the type, or *"));
    }
    if key != "*" {
        let name = format!("type/{key}").parse::<AgentName>();
        name.map_err(|why| c.error(why.message))?;
    }
    Ok(key.to_owned())
}
