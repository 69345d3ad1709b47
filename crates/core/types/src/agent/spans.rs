//! Derives the IDs of an agent's spans, so that all nodes and leaders agree on them without
//! exchanging any.

use serde::{Deserialize, Serialize};

use crate::{AgentId, Digest, Id, TraceContext};

/// Identifies one attempt of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepAttempt {
    /// The step's effect key. Unlike its name, the key is not reused after a stash.
    pub effect_key: Id,
    /// The attempt's number, from 1.
    pub number: u32,
    /// The turn in which the step began.
    pub turn: Option<u64>,
}

impl StepAttempt {
    /// The attempt's span, in the trace of its turn or agent.
    pub fn span(self, agent: AgentId) -> TraceContext {
        let name = format!("step {} {}", self.effect_key, self.number);
        TraceContext {
            span_id: TraceContext::derived(&name).span_id,
            ..root_span(agent, self.turn)
        }
    }
}

/// The span of a turn. Without a turn, the span of the agent, which holds the steps outside turns.
pub fn root_span(agent: AgentId, turn: Option<u64>) -> TraceContext {
    TraceContext::derived(&format!("agent {agent} {}", turn.unwrap_or(0)))
}

impl TraceContext {
    /// A sampled context whose IDs depend only on `name`.
    pub fn derived(name: &str) -> Self {
        let Digest(bytes) = Digest::of(name.as_bytes());
        Self {
            trace_id: std::array::from_fn(|at| bytes[at]),
            span_id: std::array::from_fn(|at| bytes[16 + at]),
            sampled: true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_have_their_own_spans_in_the_trace_of_their_turn() {
        let agent = AgentId(Id(1));
        let span = |number, turn| {
            let effect_key = Id(2);
            StepAttempt {
                effect_key,
                number,
                turn,
            }
            .span(agent)
        };
        assert_ne!(span(1, Some(1)).span_id, span(2, Some(1)).span_id);
        assert_eq!(
            span(2, Some(1)).trace_id,
            root_span(agent, Some(1)).trace_id
        );
        assert_ne!(span(1, None).trace_id, root_span(agent, Some(1)).trace_id);
    }
}
