//! Tests of `accept`.

use prism_gateway::internals::{EVENTS, JSON, best};

#[test]
fn weights_decide_and_then_the_order_of_offers() {
    for (header, wanted) in [
        ("", JSON),
        ("text/event-stream, application/json", JSON),
        ("application/json;q=0.5, Text/Event-Stream", EVENTS),
        ("*/*, application/json; q=0", EVENTS),
        ("text/html, image/gif, *; q=.2, */*; q=.2", JSON),
    ] {
        assert_eq!(best(header, &[JSON, EVENTS]), wanted, "{header}");
    }
}
