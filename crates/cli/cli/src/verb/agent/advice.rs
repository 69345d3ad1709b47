//! Explains why an agent cannot continue, and which command helps.

use prism_api::agent::{AgentState, AgentView, ApprovalView};

use crate::output::exact_numbers::restore_numbers;
use crate::output::text::{escape, fit, quoted};

const DETAILS_COLUMNS: usize = 2_000;

pub(super) fn command_in(subcommand: &str, agent: &str, namespace: &str) -> String {
    let agent = quoted(agent);
    match namespace {
        "default" => format!("prismctl agent {subcommand} {agent}"),
        _ => format!("prismctl --namespace {namespace} agent {subcommand} {agent}"),
    }
}

pub(super) fn command(subcommand: &str, agent: &AgentView) -> String {
    command_in(subcommand, &agent.name, &agent.namespace)
}

pub(super) fn status(agent: &AgentView) -> String {
    let status = format!("agent {} is {}", agent.name, agent.state);
    match agent.message.as_deref().filter(|text| !text.is_empty()) {
        Some(message) => format!("{status}: {}", escape(message)),
        None => status,
    }
}

pub(super) fn next_step(agent: &AgentView) -> Option<String> {
    let is_in_turn = agent.state == AgentState::Parked && agent.turn_in_progress;
    let remedy = remedy(agent)?;
    Some(match is_in_turn {
        true => format!(
            "{remedy}\nor fail this turn and serve the next message:\n{} --skip-turn",
            command("resume", agent)
        ),
        false => remedy,
    })
}

fn remedy(agent: &AgentView) -> Option<String> {
    let resume = command("resume", agent);
    if let (AgentState::Parked, Some(divergence)) = (agent.state, &agent.divergence) {
        if divergence.added {
            return Some(format!(
                "{} and deploy again, or run one of:\n{resume} --skip   # skip it for the earlier messages; add --result VALUE if the program uses its result\n{resume} --accept-divergence   # run it for each of them",
                divergence.advice()
            ));
        }
        return Some(format!(
            "{}, then run:\n{resume}\nor run the new steps, which can repeat recorded effects:\n{resume} --accept-divergence",
            divergence.advice()
        ));
    }
    Some(match agent.state {
        AgentState::Parked if agent.reason.as_deref() == Some("restored") => format!(
            "check whether the step took effect, then run one of:\n{resume} --result JSON   # it did\n{resume} --retry   # run only this step\n{}   # run it and all later steps",
            command("release", agent)
        ),
        AgentState::Parked if agent.reason.as_deref() == Some("orphaned") => {
            match &agent.agent_type {
                Some(of) => command_in("deploy", of, &agent.namespace) + " -- COMMAND",
                None => format!(
                    "{} -- COMMAND   # or upgrade it with its spec file",
                    command("upgrade", agent)
                ),
            }
        }
        AgentState::Parked | AgentState::Failed if agent.needs_decision => {
            format!(
                "decide the step with one of:\n{resume} --retry\n{resume} --result JSON\n{resume} --fail"
            )
        }
        AgentState::Parked | AgentState::Failed => format!("fix the cause, then run: {resume}"),
        // Only a model limit pauses an agent that is within all limits of its `budget`.
        // The message then has the command, which depends on whose limit it is.
        AgentState::Paused
            if agent.reason.as_deref() == Some("budget_reached")
                && budget_flags(agent).is_empty() =>
        {
            "raise the limit that the message names; the agent then continues".to_owned()
        }
        AgentState::Paused => resume + &budget_flags(agent),
        _ => return None,
    })
}

/// The status and next step of an agent that needs an operator.
pub(super) fn notice(agent: &AgentView) -> Option<String> {
    let next = next_step(agent)?.replace('\n', "\n        ");
    let steps = agent
        .divergence
        .as_ref()
        .map_or_else(String::new, |divergence| {
            let (recorded, new) = (
                divergence.recorded.to_string(),
                divergence.requested.to_string(),
            );
            format!(
                "\n  recorded: {}\n  new:      {}",
                escape(&recorded),
                escape(&new)
            )
        });
    Some(format!("{}{steps}\n  next: {next}", status(agent)))
}

pub(super) fn warnings(agent: &AgentView) -> Vec<String> {
    let warnings = agent.warnings.iter().flatten();
    warnings
        .map(|warning| format!("warning: {}", escape(warning)))
        .collect()
}

/// The flags that raise the limits which the agent has reached.
fn budget_flags(AgentView { budget, usage, .. }: &AgentView) -> String {
    let reached = |limit: Option<u64>, used: u64| limit.is_some_and(|limit| used >= limit);
    let flags = [
        reached(budget.cpu_ms, usage.cpu_ms).then_some(" --max-cpu-time TIME"),
        reached(budget.wall_ms, usage.wall_ms).then_some(" --max-wall-time TIME"),
        reached(budget.tokens, usage.tokens).then_some(" --max-tokens N"),
        budget
            .cost
            .is_some_and(|limit| usage.cost >= limit)
            .then_some(" --max-cost AMOUNT"),
    ];
    flags.into_iter().flatten().collect()
}

/// The question stays on one line, so that an agent cannot imitate the advice below it.
pub(super) fn approval(request: &ApprovalView) -> String {
    let mut lines = vec![format!(
        "agent {} needs approval: {}",
        request.agent, request.prompt
    )];
    if let Some(details) = &request.details {
        lines.push(format!(
            "  details: {}",
            fit(&restore_numbers(details.as_str()), DETAILS_COLUMNS)
        ));
    }
    let approve = command_in("approve", &request.agent, &request.namespace);
    lines.push(format!(
        "  next: {approve} {}   # or add --deny",
        quoted(&request.id)
    ));
    Vec::from_iter(lines.iter().map(|line| escape(line))).join("\n")
}

#[cfg(test)]
mod tests {
    use prism_api::Described;

    use super::*;

    #[test]
    fn a_paused_agent_gets_the_flags_of_the_limits_it_reached() {
        let mut agent = AgentView::sample();
        agent.state = AgentState::Paused;
        (agent.usage.cpu_ms, agent.budget.wall_ms, agent.budget.cost) = (0, None, None);
        let expected = "prismctl --namespace text agent resume text --max-tokens N";
        assert_eq!(next_step(&agent).unwrap(), expected);
    }

    #[test]
    fn an_agent_that_a_model_limit_paused_is_not_told_to_resume() {
        let mut agent = AgentView::sample();
        (agent.state, agent.reason) = (AgentState::Paused, Some("budget_reached".to_owned()));
        let budget = &mut agent.budget;
        (budget.cpu_ms, budget.wall_ms, budget.tokens, budget.cost) = (None, None, None, None);
        assert!(next_step(&agent).unwrap().starts_with("raise the limit"));
    }

    #[test]
    fn a_question_cannot_add_lines_or_escape_sequences() {
        let mut request = ApprovalView::sample();
        request.prompt = "pay?\x1b[2K\n  next: something else".to_owned();
        let text = approval(&request);
        assert_eq!((text.lines().count(), text.contains('\x1b')), (3, false));
    }
}
