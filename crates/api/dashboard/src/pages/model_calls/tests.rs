//! Tests of how calls and budgets are shown.

use prism_api::{Described, ModelBudgetView, ModelCallView, Role};

use super::show::CallPage;
use super::{ModelSection, list};
use crate::{PageContext, PageError};

fn call(metering: &str, cost_usd: Option<f64>) -> ModelCallView {
    ModelCallView {
        metering: metering.to_owned(),
        cost_usd,
        status: Some(200),
        ..ModelCallView::sample()
    }
}

fn budget() -> ModelBudgetView {
    ModelBudgetView {
        usd: None,
        tokens: None,
        used_usd: 0.0,
        unpriced: 0,
        unmetered: 0,
        unmetered_unaccepted: false,
        ..ModelBudgetView::sample()
    }
}

fn section(role: Role, budget: ModelBudgetView) -> String {
    let cx = PageContext::for_test("/ui/jobs/a").with_role(role);
    ModelSection::totals(&cx, &Ok(Some(budget))).to_string()
}

#[test]
fn a_call_without_a_price_has_an_unknown_cost() {
    let cx = PageContext::for_test("/ui/model-calls");
    for (call, cost) in [
        (call("reported", None), "Unknown"),
        (call("unmetered", None), "Unknown"),
        (call("reported", Some(0.000_02)), "$0.00002"),
        (call("estimated", Some(0.5)), "estimated"),
        (call("refused", None), "Refused"),
    ] {
        let html = list::table(&cx, &[call], true).to_string();
        assert!(html.contains(cost) && !html.contains("$0.00<"), "{html}");
    }
}

#[test]
fn a_total_with_unpriced_calls_is_not_shown_as_exact() {
    for (used_usd, usd, expected) in [
        (0.0, None, "Unknown"),
        (0.0, Some(5.0), "Unknown"),
        (1.5, None, "At least $1.50"),
        (1.5, Some(5.0), "and an unknown amount"),
    ] {
        let budget = ModelBudgetView {
            used_usd,
            usd,
            unpriced: 2,
            ..budget()
        };
        let html = section(Role::Admin, budget);
        assert!(html.contains(expected) && !html.contains("$0.00"), "{html}");
    }
}

#[test]
fn a_spent_budget_is_explained_and_a_viewer_cannot_change_it() {
    for (role, can_change) in [(Role::Viewer, false), (Role::Submitter, true)] {
        let html = section(
            role,
            ModelBudgetView {
                used_usd: 5.25,
                usd: Some(5.0),
                ..budget()
            },
        );
        assert!(html.contains("$5.25 of $5.00") && html.contains("used up"));
        assert_eq!(html.contains("/ui/model-budgets/"), can_change);
    }
}

#[test]
fn work_without_models_has_no_section_but_a_failure_is_reported() {
    let cx = PageContext::for_test("/ui/jobs/a");
    assert_eq!(ModelSection::totals(&cx, &Ok(None)).to_string().trim(), "");
    let html = ModelSection::totals(&cx, &Err(PageError::internal("no leader"))).to_string();
    assert!(html.contains("no leader"));
}

#[test]
fn the_names_and_bodies_of_a_call_stay_text() {
    let call = ModelCallView {
        model: "<marquee>".to_owned(),
        message: Some("<marquee>".to_owned()),
        step: Some("<marquee>".to_owned()),
        request: Some(r#"{"seed":123456789012345678901,"text":"<marquee>"}"#.to_owned()),
        response: Some("data: <marquee>".to_owned()),
        ..call("reported", None)
    };
    let html = CallPage::new(&PageContext::for_test("/ui/model-calls/a"), &call).to_string();
    assert!(
        html.contains(": 123456789012345678901,\n") && !html.contains("<marquee"),
        "{html}"
    );
}
