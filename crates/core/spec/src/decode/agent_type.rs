//! Decodes the `type` field of an agent spec.

use prism_types::agent::{A2aSettings, AgentName, TypeListing, UpgradePolicy};

use super::schedule::{policy, time_zone};
use crate::cursor::Cursor;
use crate::error::SpecError;
use crate::fields::{Field, fields, nested};
use crate::{AgentTypeSpec, ScheduleSpec};

const DESCRIPTION_BYTES_MAX: usize = 2_000;
const MEDIA_TYPES_MAX: usize = 32;

pub(super) const FIELDS: &[Field] = fields! {
    /// Settings for `agent deploy`. With this field, even as `{}`, `apply` deploys the file as a type. `input` and `budget` apply to each new agent.
    "type" in [Agent] { type: "object", default: "none", schema: object() }
    /// `waiting` moves agents without a process to a new version at once, and running ones when they next wait. `pinned` leaves them on their
    /// version.
    "type.upgrade" in [Agent] { type: "`waiting` or `pinned`", default: "`waiting`", schema: keyword("waiting|pinned") }
    /// A rollout halts when more than this share of the new, or of the upgraded, agents that ran the version have failed. `100` never halts.
    "type.max_failure_percent" in [Agent] { type: "integer", default: "`10`", schema: count(0, 100) }
    /// Sends a message with the subject `schedule` and the body `{"due": TIME}`. Missed times fire once. An agent that has not read the last one is
    /// skipped.
    "type.schedule" in [Agent] { type: "object", default: "none", schema: object() }
    /// Cron expression, as for a job.
    "type.schedule.cron" in [Agent] { type: "string", default: "required", schema: text() }
    /// IANA time zone name.
    "type.schedule.time_zone" in [Agent] { type: "string", default: "`UTC`", schema: text() }
    /// Key of the recipient, which is created if needed, or `*` for every existing agent.
    "type.schedule.key" in [Agent] { type: "string", default: "the due time", schema: text() }
    /// Tells callers the purpose of the type, in up to 2,000 bytes. The A2A card shows it to anyone.
    "type.description" in [Agent] { type: "string", default: "none", schema: short_text(DESCRIPTION_BYTES_MAX) }
    /// Serves the type over A2A at `/a2a/NAMESPACE/TYPE`. Its card needs no token, and has the type's description and methods.
    "type.a2a" in [Agent] { type: "boolean or object", default: "`false`", schema: or_object(boolean()) }
    /// Gives the program each whole A2A message as its body, and lets it return A2A objects.
    "type.a2a.raw" in [Agent] { type: "boolean", default: "`false`", schema: boolean() }
    /// Media types of the files that a message may have, such as `application/pdf` or `image/*`.
    "type.a2a.files" in [Agent] { type: "list of strings", default: "none", schema: short_list(text(), MEDIA_TYPES_MAX) }
};

pub(super) fn agent_type(table: &Cursor<'_>) -> Result<AgentTypeSpec, SpecError> {
    table.check_fields("a table such as {upgrade: waiting}", nested("type"))?;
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
        listing: TypeListing {
            description: table.optional("description", description)?,
            a2a: table.optional("a2a", a2a)?.flatten(),
        },
    })
}

fn description(c: &Cursor<'_>) -> Result<String, SpecError> {
    Ok(c.text("a description", DESCRIPTION_BYTES_MAX)?.to_owned())
}

fn a2a(c: &Cursor<'_>) -> Result<Option<A2aSettings>, SpecError> {
    if !c.is_table() {
        return Ok(c.boolean()?.then(A2aSettings::default));
    }
    c.check_fields("a table such as {raw: true}", nested("type.a2a"))?;
    Ok(Some(A2aSettings {
        raw: c.optional("raw", |it| it.boolean())?.unwrap_or_default(),
        files: c.optional("files", media_types)?.unwrap_or_default(),
    }))
}

fn media_types(c: &Cursor<'_>) -> Result<Vec<String>, SpecError> {
    let items = c.items("a list of media types", MEDIA_TYPES_MAX)?;
    items.map(|item| media_type(&item)).collect()
}

fn media_type(c: &Cursor<'_>) -> Result<String, SpecError> {
    let text = c.text("a media type", 255)?;
    let is_word = |part: &str| {
        let is_allowed =
            |letter: char| letter.is_ascii_alphanumeric() || "!#$&^_.+-".contains(letter);
        !part.is_empty() && part.chars().all(is_allowed)
    };
    match text.split_once('/') {
        Some(("*", "*")) => Ok(text.to_owned()),
        Some((kind, rest)) if is_word(kind) && (rest == "*" || is_word(rest)) => {
            Ok(text.to_ascii_lowercase())
        }
        _ => Err(c.error("expected a media type such as application/pdf or image/*")),
    }
}

fn schedule(table: &Cursor<'_>) -> Result<(ScheduleSpec, Option<String>), SpecError> {
    table.check_fields(
        "a table such as {cron: \"0 3 * * *\"}",
        nested("type.schedule"),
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
