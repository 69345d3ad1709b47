//! The bound on large inline results.

use prism_agent_service::internals::InlineBudget;
use prism_agents::limits::{INLINE_RESULT_MAX, INLINE_RESULTS_MAX};

#[test]
fn results_are_refused_until_packing_catches_up() {
    let budget = InlineBudget::default();
    let admitted = (0..10_000).filter(|_| budget.admit(INLINE_RESULT_MAX));
    let bytes = admitted.count() * INLINE_RESULT_MAX;
    assert_eq!(bytes as u64, INLINE_RESULTS_MAX);
    budget.correct(0);
    assert!(budget.admit(INLINE_RESULT_MAX));
}
