//! Tests of the agent state machine.
