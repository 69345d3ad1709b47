//! Tests the `schedule` field and its due times.

use prism_spec::{
    ScheduleSpec, SpecError, Submission, WireKind, parse_file, parse_schedule_wire, parse_wire,
};
use prism_types::TimeMs;

fn parse(fields: &str) -> Result<Submission, SpecError> {
    let text = format!("job: a\ncommand: [x]\nschedule: {{{fields}}}\n");
    parse_file("a.yaml", text.as_bytes())?.resolve(Default::default())
}

fn in_berlin(cron: &str) -> ScheduleSpec {
    parse(&format!("cron: '{cron}', time_zone: Europe/Berlin"))
        .unwrap()
        .schedule
        .unwrap()
}

fn utc(text: &str) -> TimeMs {
    let time: jiff::Timestamp = format!("2026-{text}:00Z").parse().unwrap();
    TimeMs(time.as_millisecond().cast_unsigned())
}

#[track_caller]
fn assert_consecutive(cron: &str, times: [&str; 3]) {
    let spec = in_berlin(cron);
    for pair in times.map(utc).windows(2) {
        assert_eq!(spec.next_after(pair[0]), Some(pair[1]));
        assert_eq!(spec.latest_until(pair[1]), Some(pair[1]));
        assert_eq!(spec.latest_until(TimeMs(pair[1].0 - 1)), Some(pair[0]));
    }
}

#[test]
fn a_fixed_time_in_a_skipped_hour_is_due_at_its_end() {
    assert_consecutive("30 2 * * *", ["03-28T01:30", "03-29T01:00", "03-30T00:30"]);
}

#[test]
fn a_fixed_time_in_a_repeated_hour_is_due_once() {
    assert_consecutive(
        "30 2,14 * * *",
        ["10-24T12:30", "10-25T00:30", "10-25T13:30"],
    );
}

#[test]
fn an_interval_continues_through_a_repeated_hour() {
    assert_consecutive("@hourly", ["10-25T00:00", "10-25T01:00", "10-25T02:00"]);
}

#[test]
fn day_and_weekday_must_both_match_if_one_starts_with_a_star() {
    assert_consecutive("0 3 */1 * 1", ["01-05T02:00", "01-12T02:00", "01-19T02:00"]);
    assert_consecutive("0 3 5 * */1", ["01-05T02:00", "02-05T02:00", "03-05T02:00"]);
    assert_consecutive("0 3 */2 * 1", ["01-05T02:00", "01-19T02:00", "02-09T02:00"]);
}

#[test]
fn day_or_weekday_may_match_if_neither_starts_with_a_star() {
    assert_consecutive("0 3 7 * 1", ["01-05T02:00", "01-07T02:00", "01-12T02:00"]);
}

#[test]
fn a_step_from_a_number_continues_to_the_end_of_the_range() {
    assert_consecutive("0/5 * * * *", ["01-05T02:50", "01-05T02:55", "01-05T03:00"]);
    assert_consecutive(
        "30/20 * * * *",
        ["01-05T02:30", "01-05T02:50", "01-05T03:30"],
    );
}

#[test]
fn a_wrong_schedule_is_refused_with_its_line_and_field() {
    for (fields, field) in [
        ("cron: '0 0 30 2 *'", "cron"),
        ("cron: '61 * * * *'", "cron"),
        ("cron: '@reboot'", "cron"),
        ("cron: '@daily', time_zone: Berlin", "time_zone"),
        ("cron: '@daily', overlap: never", "overlap"),
    ] {
        let error = parse(fields).unwrap_err();
        assert_eq!(error.field, format!("schedule.{field}"));
        assert_eq!(error.position.line, 3);
    }
}

#[test]
fn only_a_schedule_request_accepts_a_schedule() {
    let submission = parse("cron: '0 0 29 2 *', missed: run-once").unwrap();
    let body = submission.to_wire().to_string();
    assert_eq!(parse_schedule_wire(body.as_bytes()).unwrap(), submission);
    assert_eq!(
        parse_wire(WireKind::Job, body).unwrap_err().field,
        "schedule"
    );
}

#[test]
fn a_step_beyond_its_range_is_refused_with_its_real_effect() {
    for (cron, effect) in [
        ("*/90 * * * *", "only minute 0 of each hour"),
        ("*/61 * * * * *", "only second 0 of each minute"),
        ("0 1,5-23/36 * * *", "only hour 5 of each day"),
        ("0 0 */45 * *", "only day 1 of each month"),
    ] {
        let error = parse(&format!("cron: '{cron}'")).unwrap_err();
        assert!(error.to_string().contains(effect), "{error}");
    }
    parse("cron: '*/60 */24 * * *'").unwrap();
}

#[test]
fn only_a_step_without_a_range_needs_format_4() {
    for (cron, expected) in [
        ("0/5 * * * *", true),
        ("/5 * * * *", true),
        ("0 1-3,6/2 * * *", true),
        ("*/5 1,6-23/2 * * *", false),
        ("@daily", false),
    ] {
        assert_eq!(in_berlin(cron).needs_format_4(), expected, "{cron}");
    }
}
