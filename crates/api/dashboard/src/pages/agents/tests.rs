//! Tests of the timeline, approvals, JSON values, forms and buttons.

use prism_api::agent::{
    AgentState, AgentTypeState, AgentTypeView, AgentView, ApprovalView, ForkPlan, ForkSource, Json,
    StepState, StepView,
};
use prism_api::{Described, Page, Role};
use prism_types::TimeMs;

use super::approvals::Approvals;
use super::fork::{self, ForkPage};
use super::json::{JsonBlock, indent};
use super::lineage::Lineage;
use super::send::{self, SendForm};
use super::steps::Timeline;
use super::{resume, rollback};
use crate::{FormData, PageContext};

fn page<T>(items: Vec<T>) -> Page<T> {
    Page { items, next: None }
}

#[test]
fn bars_share_an_axis_and_an_open_step_reaches_the_present() {
    let cx = PageContext::for_test("/ui/agents/a");
    let ago = |millis: u64| TimeMs(cx.now().0 - millis);
    let step = |state: StepState, started: u64, finished: Option<u64>| StepView {
        state,
        started: ago(started),
        finished: finished.map(ago),
        ..StepView::sample()
    };
    let agent = AgentView {
        finished: None,
        ..AgentView::sample()
    };
    let steps = vec![
        step(StepState::Completed, 4_000, Some(3_000)),
        step(StepState::Unknown, 3_000, None),
        step(StepState::Running, 2_000, None),
        step(StepState::Failed, 0, Some(0)),
    ];
    let html = Timeline::new(&cx, &agent, page(steps)).to_string();
    for bar in [
        r#""good" x="0" width="25""#,
        r#""warning" x="25" width="2""#,
        r#""active" x="50" width="50""#,
        r#""bad" x="98" width="2""#,
    ] {
        assert!(html.contains(bar), "{bar} in {html}");
    }
}

#[test]
fn a_viewer_sees_an_approval_as_text_and_cannot_answer() {
    let approval = ApprovalView {
        prompt: "<marquee>".to_owned(),
        step: "<marquee>".to_owned(),
        details: Some(Json::of(&"<marquee>")),
        ..ApprovalView::sample()
    };
    for (role, can_answer) in [(Role::Viewer, false), (Role::Submitter, true)] {
        let cx = PageContext::for_test("/ui/agents").with_role(role);
        let html = Approvals::new(&cx, page(vec![approval.clone()])).to_string();
        assert!(html.contains("marquee") && !html.contains("<marquee"));
        assert_eq!(html.contains("<form"), can_answer);
    }
}

#[test]
fn indenting_keeps_numbers_strings_and_the_order_of_keys() {
    assert_eq!(
        indent(r#"{"z":[123456789012345678901,{}],"a":"\",{:"}"#),
        "{\n  \"z\": [\n    123456789012345678901,\n    {}\n  ],\n  \"a\": \"\\\",{:\"\n}"
    );
}

#[test]
fn a_large_value_is_shortened_and_offered_as_a_download() {
    let block =
        |chars: usize| JsonBlock::new(&Json::of(&"é".repeat(chars)), "/all".to_owned()).to_string();
    assert!(!block(100).contains("/all"));
    let html = block(100_000);
    assert!(html.len() < 50_000 && html.contains("/all"));
}

#[test]
fn the_resume_form_drops_no_input() {
    let request = |form: &str| resume::request(&FormData::decode(form.as_bytes()).unwrap());
    let body = request("step=pay&decision=result&result=null&tokens=5&cost=").unwrap();
    assert_eq!(body.result, Some(Json::null()));
    assert_eq!(body.budget.unwrap().tokens, Some(5));
    assert_eq!(
        request("decision=accept").unwrap().accept_divergence,
        Some(true)
    );
    assert_eq!(request("decision=replay").unwrap().accept_divergence, None);
    for form in [
        "decision=retry&result=1",
        "decision=result",
        "decision=result&result=paid",
        "cost=inf",
        "cpu_time=long",
    ] {
        assert!(request(form).is_err(), "{form}");
    }
}

#[test]
fn an_interrupted_stream_is_marked_and_escaped() {
    let state = prism_api::agent::StreamState::Interrupted;
    let html = super::stream::StreamPage::new(state, "<b>half").to_string();
    assert!(
        html.contains("was interrupted") && html.contains("half") && !html.contains("<b>"),
        "{html}"
    );
}

#[test]
fn the_journal_shows_readable_names_and_links_to_exact_ones() {
    let step = StepView {
        name: "calls/order:3fa85f64c1d2@4".to_owned(),
        kind: "local".to_owned(),
        ..StepView::sample()
    };
    let cx = PageContext::for_test("/ui/agents/a");
    let html = Timeline::new(&cx, &AgentView::sample(), page(vec![step])).to_string();
    assert!(
        html.contains("step=calls%2Forder%3A3fa85f64c1d2%404\">order</a>"),
        "{html}"
    );
}

#[test]
fn a_message_is_text_unless_it_is_sent_as_json() {
    let message = |form: &str| send::message(&FormData::decode(form.as_bytes()).unwrap());
    for (form, body) in [
        ("message=42", r#""42""#),
        ("message=a%0D%0Ab&subject=", r#""a\nb""#),
        (
            "message=123456789012345678901&format=json",
            "123456789012345678901",
        ),
    ] {
        let message = message(form).unwrap();
        assert_eq!((message.body.as_str(), message.subject), (body, None));
    }
    assert!(message("message=tea&format=json").is_err() && message("message=+").is_err());
}

#[test]
fn a_message_form_is_offered_only_if_the_agent_would_take_the_message() {
    for (role, state, is_offered) in [
        (Role::Submitter, AgentState::Waiting, true),
        (Role::Submitter, AgentState::Failed, true),
        (Role::Submitter, AgentState::Completed, false),
        (Role::Viewer, AgentState::Waiting, false),
    ] {
        let cx = PageContext::for_test("/ui/agents/a").with_role(role);
        let agent = AgentView {
            state,
            ..AgentView::sample()
        };
        assert_eq!(
            SendForm::offer(&cx, &agent).is_some(),
            is_offered,
            "{role} {state}"
        );
    }
}

#[test]
fn a_rollback_needs_an_earlier_version_and_the_owner_or_an_operator() {
    for (role, is_owner, rollback_version, is_offered) in [
        (Role::Submitter, true, Some(2), true),
        (Role::Submitter, false, Some(2), false),
        (Role::Operator, false, Some(2), true),
        (Role::Operator, true, None, false),
        (Role::Viewer, true, Some(2), false),
    ] {
        let cx = PageContext::for_test("/ui/agents/a").with_role(role);
        let owner = if is_owner {
            cx.caller().name.as_str()
        } else {
            "another"
        };
        let of = AgentTypeView {
            state: AgentTypeState::Active,
            owner: Some(owner.to_owned()),
            rollback_version,
            ..AgentTypeView::sample()
        };
        let button = rollback::button(&cx, &AgentView::sample(), &of);
        let html = button.map(|it| it.to_string()).unwrap_or_default();
        assert_eq!(
            html.contains(r#"name="version" value="2""#),
            is_offered,
            "{role} {is_owner}"
        );
    }
}

#[test]
fn a_fork_resends_only_with_the_consent_that_the_form_showed() {
    let request = |form: &str| fork::request(&FormData::decode(form.as_bytes()).unwrap());
    let plain = request("name=b&at=2&message=+&subject=").unwrap();
    assert_eq!((plain.at, plain.resend), (Some(2), None));
    assert!(plain.message.is_none());
    let body = request("name=b&at=2&consent=abc").unwrap();
    assert_eq!(body.resend, Some(true));
    assert_eq!(body.consent.as_deref(), Some("abc"));
    assert!(request("name=b&at=2&subject=pay").is_err());
}

#[test]
fn consent_to_an_earlier_plan_is_not_ticked() {
    let cx = PageContext::for_test("/ui/agents/a/fork");
    let plan = ForkPlan {
        missing_turns: 1,
        consent: Some("new".to_owned()),
        obstacle: None,
        ..ForkPlan::sample()
    };
    for (given, is_ticked) in [("new", true), ("old", false)] {
        let form = FormData::default().with("consent", Some(given));
        let html = ForkPage::new(&cx, &AgentView::sample(), plan.clone(), form).to_string();
        assert!(html.contains(r#"value="new""#), "{html}");
        assert_eq!(html.contains(" checked"), is_ticked);
    }
}

#[test]
fn a_viewer_and_a_sub_agent_get_no_fork_link() {
    let has_link = |role: Role, parent: Option<&str>| {
        let cx = PageContext::for_test("/ui/agents/a").with_role(role);
        let agent = AgentView {
            parent: parent.map(str::to_owned),
            ..AgentView::sample()
        };
        fork::url(&cx, &agent, 1).is_some()
    };
    assert!(has_link(Role::Operator, None));
    assert!(!has_link(Role::Viewer, None));
    assert!(!has_link(Role::Operator, Some("parent")));
}

#[test]
fn a_deleted_original_stays_in_the_lineage() {
    let source = ForkSource {
        agent: "first".to_owned(),
        turn: 3,
        ..ForkSource::sample()
    };
    let agent = AgentView {
        forked_from: Some(source.clone()),
        parent: None,
        ..AgentView::sample()
    };
    let cx = PageContext::for_test("/ui/agents/a");
    let html = Lineage::new(&cx, &agent, &[(source, None)], &[]).to_string();
    assert!(html.contains("No longer available") && html.contains("first after turn 3"));
}
