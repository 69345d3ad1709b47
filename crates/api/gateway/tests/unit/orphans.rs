//! Tests the cursor of the list of orphans.

use prism_gateway::internals::agent_up_to;
use prism_types::{AgentId, Id};

#[test]
fn any_cursor_has_a_place_among_agent_ids() {
    let id = AgentId::new(1_700_000_000_000, 42);
    assert_eq!(agent_up_to(&id.to_string()), Some(id));
    assert_eq!(agent_up_to("volume"), Some(AgentId(Id(u128::MAX))));
    assert_eq!(agent_up_to("*"), None);
}
