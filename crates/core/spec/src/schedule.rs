//! Computes the due times of a cron expression in a time zone.

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule};
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{Timestamp, ZonedDateTime};
use prism_types::{MissedPolicy, OverlapPolicy, TimeMs};
use serde::{Deserialize, Serialize};

/// The rarest date, 29 February on a given weekday, recurs within this many years.
const SEARCH_YEARS: i16 = 40;

/// When a job or sweep runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleSpec {
    /// Five cron fields, six with leading seconds, or a shorthand such as `@daily`.
    pub cron: String,
    /// An IANA time zone name.
    pub time_zone: String,
    /// The rule for a run that is due while another is active.
    pub overlap: OverlapPolicy,
    /// The rule for due times that have passed.
    pub missed: MissedPolicy,
}

impl ScheduleSpec {
    /// The first due time after `time`.
    pub fn next_after(&self, time: TimeMs) -> Option<TimeMs> {
        let (cron, start) = self.search_from(time).ok()?;
        to_time(&cron.find_next_occurrence(&start, false).ok()?).filter(|due| *due > time)
    }

    /// The last due time at or before `time`.
    pub fn latest_until(&self, time: TimeMs) -> Option<TimeMs> {
        let (cron, start) = self.search_from(time).ok()?;
        let found = to_time(&cron.find_previous_occurrence(&start, true).ok()?)?;
        // A backward search from the very end of a skipped hour overlooks the run that moved there.
        Some(
            self.next_after(found)
                .filter(|next| *next <= time)
                .unwrap_or(found),
        )
    }

    /// Whether a step lacks a range, as in `0/5`. Servers before data format 4 cannot parse that,
    /// and would stop running the schedule.
    pub fn needs_format_4(&self) -> bool {
        self.cron
            .split_whitespace()
            .flat_map(|field| field.split(','))
            .filter_map(|item| item.split_once('/'))
            .any(|(range, _)| !range.contains(['*', '?', '-']))
    }

    /// Validates the expression and the time zone.
    ///
    /// # Errors
    /// A message for the user.
    pub fn check_cron(&self) -> Result<(), String> {
        // Expressions have no year field, so any recent date serves.
        const START_OF_2026: TimeMs = TimeMs(1_767_225_600_000);
        check_steps(&six_fields(&self.cron)?)?;
        self.search_from(START_OF_2026)?;
        match self.next_after(START_OF_2026) {
            Some(_) => Ok(()),
            None => Err(format!(
                "{:?} never matches a time in {}; check the day and the month",
                self.cron, self.time_zone
            )),
        }
    }

    fn search_from(&self, time: TimeMs) -> Result<(Cron, ZonedDateTime), String> {
        let start = Timestamp::from_second((time.0 / 1_000).cast_signed())
            .map_err(|error| error.to_string())?
            .to_zoned_datetime(time_zone(&self.time_zone)?);
        // Without a year field, croner searches up to the year 5000, and skipped hours second by second.
        let (first, last) = (start.year() - SEARCH_YEARS, start.year() + SEARCH_YEARS);
        let fields = six_fields(&self.cron)?;
        let cron = CronParser::builder()
            .dom_and_dow(needs_day_and_weekday(&fields))
            // Accepts `0/5`, as Kubernetes and Quartz do.
            .sloppy_ranges(true)
            .fixed_time_rule(FixedTimeRule::NoWildcard)
            .build()
            .parse(&format!("{fields} {first}-{last}"))
            .map_err(|error| format!("{:?} is not a cron expression: {error}", self.cron))?;
        Ok((cron, start))
    }
}

/// Uses the bundled database, so that servers agree whatever their hosts have installed.
pub(crate) fn time_zone(name: &str) -> Result<TimeZone, String> {
    let zone = TimeZoneDatabase::bundled().get(name).ok();
    zone.filter(|zone| !zone.is_unknown()).ok_or_else(|| {
        format!("unknown time zone {name:?}; use an IANA name such as Europe/Berlin")
    })
}

fn six_fields(cron: &str) -> Result<String, String> {
    let fields = match cron.trim() {
        "@hourly" => "0 * * * *",
        "@daily" | "@midnight" => "0 0 * * *",
        "@weekly" => "0 0 * * 0",
        "@monthly" => "0 0 1 * *",
        "@yearly" | "@annually" => "0 0 1 1 *",
        fields => fields,
    };
    match fields.split_whitespace().count() {
        5 if fields.is_ascii() => Ok(format!("0 {fields}")),
        6 if fields.is_ascii() => Ok(fields.to_owned()),
        _ => Err(format!(
            "{cron:?} is not a cron expression: expected minute, hour, day, month and weekday, such as \"0 3 * * *\""
        )),
    }
}

/// In Vixie cron, one of the two fields is enough only if neither starts with `*`.
fn needs_day_and_weekday(fields: &str) -> bool {
    const DAY: usize = 3;
    const WEEKDAY: usize = 5;
    // croner reads `?` as `*`, and `/2` as `*/2`.
    fields
        .split_whitespace()
        .enumerate()
        .any(|(index, field)| matches!(index, DAY | WEEKDAY) && field.starts_with(['*', '?', '/']))
}

/// A step starts again in each period of the next field, so one beyond the range has no effect.
fn check_steps(fields: &str) -> Result<(), String> {
    // The unit, its first value, its number of values and the period that contains them.
    const RANGES: [(&str, &str, u64, &str); 6] = [
        ("second", "0", 60, "minute"),
        ("minute", "0", 60, "hour"),
        ("hour", "0", 24, "day"),
        ("day", "1", 31, "month"),
        ("month", "1", 12, "year"),
        ("day", "0 (Sunday)", 7, "week"),
    ];
    for (field, (unit, first, count, period)) in fields.split_whitespace().zip(RANGES) {
        for item in field.split(',') {
            if let Some((range, step)) = item.split_once('/')
                && step.parse::<u64>().is_ok_and(|step| step > count)
            {
                let start = range
                    .split('-')
                    .next()
                    .filter(|start| !matches!(*start, "" | "*"))
                    .unwrap_or(first);
                return Err(format!(
                    "{item:?} would match only {unit} {start} of each {period}, not every {step} {unit}s; use a step of at most {count}, or list the times"
                ));
            }
        }
    }
    Ok(())
}

fn to_time(time: &ZonedDateTime) -> Option<TimeMs> {
    u64::try_from(time.timestamp().as_millisecond())
        .ok()
        .map(TimeMs)
}
