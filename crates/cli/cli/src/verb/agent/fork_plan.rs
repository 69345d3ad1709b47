//! Lists the effects that a fork would repeat, and gets the user's consent.

use prism_api::agent::{AgentView, ForkPlan, LaterTurn};
use prism_api::{ApiRequest, routes};
use prism_types::Reason;

use super::advice;
use crate::exit::Failure;
use crate::output::{CliOutput, Format, Table, human, text};
use crate::prompt;
use crate::server::Server;

fn request(original: &AgentView, at: Option<u64>) -> ApiRequest<(), ForkPlan> {
    routes::AgentForkPlan
        .at(original.id.to_string())
        .query("namespace", &original.namespace)
        .maybe("at", at)
}

/// The original exists, so a missing object is most likely the turn.
pub(super) fn advise(failure: Failure, original: &AgentView) -> Failure {
    let is_missing = failure.reason() == Some(Reason::NotFound);
    failure.or_next(is_missing.then(|| advice::command("turns", original)))
}

pub(super) async fn list(
    original: &AgentView,
    at: Option<u64>,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let fetched = server.fetch(request(original, at)).await;
    let (plan, answer) = fetched.map_err(|e| advise(e, original))?;
    match out.format {
        Format::Table => out.print(&(describe(&original.name, &plan) + "\n")),
        _ => out.doc(&answer, Table::fields),
    }
}

/// Shows the plan, and returns it if the user accepts its effects.
pub(super) async fn accept(
    original: &AgentView,
    at: Option<u64>,
    is_accepted: bool,
    server: &Server,
    out: &CliOutput,
) -> Result<ForkPlan, Failure> {
    let plan = server.call(request(original, at)).await;
    let plan = plan.map_err(|e| advise(e, original))?;
    if let Some(obstacle) = &plan.obstacle {
        let problem = format!("cannot resend the later messages: {obstacle}");
        return Err(Failure::internal(problem)
            .with_reason(Reason::WrongState, "")
            .next("fork without --resend, and send the messages that you need"));
    }
    out.note(&describe(&original.name, &plan));
    if is_accepted || !plan.turns.iter().any(|turn| turn.resent) {
        return Ok(plan);
    }
    if !prompt::can_ask() {
        return Err(Failure::usage(
            "--resend can repeat the effects above, and there is no terminal to ask on; nothing was changed",
        )
        .next("add --yes to accept them"));
    }
    let question = "give the fork these messages, and let it repeat their effects?";
    prompt::confirm(question, out).await?;
    Ok(plan)
}

fn describe(original: &str, plan: &ForkPlan) -> String {
    if plan.turns.is_empty() && plan.missing_turns == 0 {
        return format!("agent {original} has no turns after turn {}", plan.at);
    }
    let mut lines = vec![format!(
        "after turn {}, agent {original} handled these messages:",
        plan.at
    )];
    lines.extend(plan.turns.iter().flat_map(turn_lines));
    if plan.missing_turns > 0 {
        let turns = human::plural(plan.missing_turns, "other turn");
        lines.push(format!("  {turns} cannot be listed"));
    }
    if !plan.complete {
        lines.push("the list is incomplete, so a fork can repeat more effects".to_owned());
    }
    if let Some(obstacle) = &plan.obstacle {
        lines.push(format!("the messages cannot be resent: {obstacle}"));
    }
    // A line break in a message must not look like another entry.
    Vec::from_iter(lines.iter().map(|line| text::escape(line))).join("\n")
}

fn turn_lines(turn: &LaterTurn) -> Vec<String> {
    let remarks = [
        turn.subject.clone(),
        turn.from.as_ref().map(|sender| format!("from {sender}")),
        turn.state.is_none().then(|| "in progress".to_owned()),
        (!turn.resent).then(|| "not resent".to_owned()),
    ];
    let remarks = match Vec::from_iter(remarks.into_iter().flatten()).join(", ") {
        none if none.is_empty() => none,
        some => format!(" ({some})"),
    };
    let body = turn.preview.as_deref().unwrap_or("not recorded");
    let mut lines = vec![format!("  turn {}{remarks}: {body}", turn.number)];
    if turn.unlisted_steps > 0 {
        let steps = human::plural(turn.unlisted_steps.into(), "unlisted step");
        lines.push(format!("    {steps}"));
    } else if !turn.complete {
        lines.push("    some unlisted steps".to_owned());
    }
    lines.extend(turn.effects.iter().map(|effect| {
        let input = effect.preview.as_deref().unwrap_or_default();
        let line = format!("    {}  {}  {input}", effect.name, effect.state);
        line.trim_end().to_owned()
    }));
    if lines.len() == 1 {
        lines.push("    no recorded effects".to_owned());
    }
    lines
}

#[cfg(test)]
mod tests {
    use prism_api::Described;
    use prism_api::agent::TurnEffect;

    use super::*;

    fn plan(turn: LaterTurn, complete: bool) -> String {
        let plan = ForkPlan {
            turns: vec![turn],
            missing_turns: 0,
            complete,
            obstacle: None,
            ..ForkPlan::sample()
        };
        describe("shop", &plan)
    }

    #[test]
    fn each_effect_has_one_line_with_its_input() {
        let effect = TurnEffect {
            name: "calls/pay".to_owned(),
            preview: Some("10\n    no recorded effects".to_owned()),
            ..TurnEffect::sample()
        };
        let turn = LaterTurn {
            effects: vec![effect],
            complete: true,
            unlisted_steps: 0,
            ..LaterTurn::sample()
        };
        let text = plan(turn, true);
        let lines = Vec::from_iter(text.lines());
        assert_eq!(lines.len(), 3, "{text}");
        assert!(lines[2].contains("calls/pay") && lines[2].contains("10"));
    }

    #[test]
    fn unlisted_steps_never_read_as_no_effects() {
        let turn = LaterTurn {
            effects: Vec::new(),
            unlisted_steps: 7,
            ..LaterTurn::sample()
        };
        let text = plan(turn, false);
        assert!(text.contains("7 unlisted steps") && text.contains("incomplete"));
        assert!(!text.contains("no recorded effects"), "{text}");
    }
}
