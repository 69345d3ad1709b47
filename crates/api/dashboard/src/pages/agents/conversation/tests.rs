//! Tests of the conversation, with sample API responses.

use prism_api::agent::{AgentState, AgentView, Json, StepError, StepState, StepView, TurnView};
use prism_api::{Described, ModelCallPage, ModelCallView, Page};
use prism_types::TimeMs;

use super::Conversation;
use super::calls::{TurnCalls, covers};
use super::turn::Turn;
use crate::PageContext;

fn agent() -> AgentView {
    AgentView {
        state: AgentState::Running,
        turns: Some(2),
        finished: None,
        ..AgentView::sample()
    }
}

fn turn(number: u64, body: &str) -> TurnView {
    TurnView {
        number,
        body: Some(Json::of(&body)),
        result: Some(Json::of(&format!("reply {number}"))),
        error: None,
        started: TimeMs(1_000),
        finished: TimeMs(5_000),
        step_count: 0,
        steps: Vec::new(),
        ..TurnView::sample()
    }
}

fn step(name: &str, kind: &str, turn: Option<u64>) -> StepView {
    StepView {
        name: name.to_owned(),
        kind: kind.to_owned(),
        state: StepState::Completed,
        turn,
        preview: None,
        result: None,
        error: None,
        job: None,
        started: TimeMs(2_000),
        finished: Some(TimeMs(4_000)),
        ..StepView::sample()
    }
}

fn call(turn: u64, cost_usd: Option<f64>) -> ModelCallView {
    ModelCallView {
        turn: Some(turn),
        cost_usd,
        step: None,
        metering: "reported".to_owned(),
        status: Some(200),
        started: TimeMs(3_000),
        latency_ms: 1_000.0,
        ..ModelCallView::sample()
    }
}

fn call_page(items: Vec<ModelCallView>) -> ModelCallPage {
    ModelCallPage {
        items,
        next: None,
        unavailable: None,
        notice: None,
        deleted_until: None,
    }
}

fn render(turns: Vec<Turn>, calls: ModelCallPage) -> String {
    let cx = PageContext::for_test("/ui/agents/a");
    let mut all = TurnCalls::default();
    all.add(calls);
    let page = Page {
        items: turns,
        next: Some("turn.1".to_owned()),
    };
    Conversation::new(&cx, &agent(), page, all).to_string()
}

fn assert_order(html: &str, parts: &[&str]) {
    let mut rest = html;
    for part in parts {
        rest = rest
            .split_once(part)
            .unwrap_or_else(|| panic!("{part} in {html}"))
            .1;
    }
}

#[test]
fn turns_read_from_the_oldest_to_the_newest() {
    let turns = vec![turn(2, "second").into(), turn(1, "first").into()];
    let html = render(turns, call_page(Vec::new()));
    assert_order(
        &html,
        &["cursor=turn.1", ">first<", "reply 1", ">second<", "reply 2"],
    );
    assert!(!html.contains("cost") && !html.contains("<details"));
}

#[test]
fn a_turn_costs_the_sum_of_its_own_calls() {
    for (calls, expected) in [
        (
            vec![call(1, Some(0.25)), call(1, Some(0.5)), call(2, Some(9.0))],
            "cost $0.75",
        ),
        (
            vec![call(1, Some(0.25)), call(1, None)],
            "cost at least $0.25",
        ),
        (vec![call(1, None)], "cost unknown"),
    ] {
        let html = render(vec![turn(1, "hi").into()], call_page(calls));
        assert!(html.contains(expected), "{html}");
    }
}

#[test]
fn a_silent_node_makes_a_cost_a_lower_bound() {
    let text = || Some("node w2 does not answer".to_owned());
    for (unavailable, notice) in [(text(), None), (None, text())] {
        let calls = ModelCallPage {
            unavailable,
            notice,
            ..call_page(vec![call(1, Some(0.25))])
        };
        let html = render(vec![turn(1, "hi").into()], calls);
        assert_order(&html, &["w2 does not answer", "at least $0.25"]);
    }
}

#[test]
fn deleted_records_make_the_costs_of_only_earlier_turns_lower_bounds() {
    let later = TurnView {
        started: TimeMs(9_000_000),
        finished: TimeMs(9_005_000),
        ..turn(2, "later")
    };
    let calls = ModelCallPage {
        deleted_until: Some(TimeMs(2_000)),
        ..call_page(vec![call(2, Some(0.5)), call(1, Some(0.25))])
    };
    let html = render(vec![later.into(), turn(1, "hi").into()], calls);
    assert_order(&html, &["cost at least $0.25", "cost $0.50"]);
}

#[test]
fn a_full_page_of_calls_covers_only_the_turns_after_its_oldest() {
    let mut page = call_page(vec![call(5, None), call(3, None)]);
    assert!(covers(&page, 1));
    page.next = Some("more".to_owned());
    assert_eq!(
        [2, 3, 4, 5].map(|turn| covers(&page, turn)),
        [false, false, true, true]
    );
}

#[test]
fn a_call_follows_its_step_on_the_axis_of_the_turn() {
    let name = "calls/answer:3fa85f64c1d2@1";
    let turn = TurnView {
        step_count: 2,
        steps: vec![
            step(name, "local", Some(1)),
            step("calls/note:9b1deb4d3b7d@1", "local", Some(1)),
        ],
        ..turn(1, "hi")
    };
    let call = ModelCallView {
        step: Some(name.to_owned()),
        ..call(1, Some(0.5))
    };
    let html = render(vec![turn.into()], call_page(vec![call]));
    let bars = [r#"x="25" width="50""#, r#"x="50" width="25""#];
    assert_order(
        &html,
        &[
            "2 steps, 1 model call",
            ">answer<",
            bars[0],
            "nested",
            bars[1],
            "$0.50",
            ">note<",
        ],
    );
}

#[test]
fn the_open_turn_has_its_message_and_only_its_own_steps() {
    let receive = StepView {
        result: Some(
            r#"{"id":"7","from":null,"subject":"ask","body":"third"}"#
                .parse()
                .unwrap(),
        ),
        ..step("calls/receive@2", "receive", Some(3))
    };
    let items = vec![
        step("calls/think@2", "local", Some(3)),
        receive,
        step("setup", "local", None),
    ];
    let open = Turn::open(&agent(), Page { items, next: None }).unwrap();
    let html = render(vec![open], call_page(Vec::new()));
    assert_order(
        &html,
        &[
            "Turn 3", "Running", "ask", ">third<", " open>", "1 step<", ">think<",
        ],
    );
    assert!(!html.contains("setup") && !html.contains("No reply"));
}

#[test]
fn a_step_left_over_from_a_finished_turn_opens_no_turn() {
    let items = vec![step("calls/timer@1", "sleep", Some(2))];
    assert!(Turn::open(&agent(), Page { items, next: None }).is_none());
}

#[test]
fn a_long_message_is_shortened_and_offered_as_a_download() {
    let html = render(
        vec![turn(1, &"é".repeat(60_000)).into()],
        call_page(Vec::new()),
    );
    assert!(html.len() < 20_000 && html.contains("field=body") && !html.contains("field=result"));
}

#[test]
fn everything_from_a_program_or_a_user_stays_text() {
    let markup = || "<marquee>".to_owned();
    let error = || {
        Some(StepError {
            message: markup(),
            ..StepError::sample()
        })
    };
    let step = StepView {
        state: StepState::Failed,
        preview: Some(markup()),
        result: Some(Json::of(&[markup()])),
        error: error(),
        ..step("<marquee>", "local", Some(1))
    };
    let failed = TurnView {
        from: Some(markup()),
        subject: Some(markup()),
        error: error(),
        steps: vec![step],
        ..turn(1, "<marquee>")
    };
    let call = ModelCallView {
        response_model: Some(markup()),
        message: Some(markup()),
        ..call(1, None)
    };
    let html = render(vec![failed.into()], call_page(vec![call]));
    assert!(html.contains("marquee") && !html.contains("<marquee") && !html.contains("reply 1"));
}
