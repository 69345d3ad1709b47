//! Tests of the `waits` module.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use prism_control::internals::WaitRegistry;
use prism_types::Id;
use tokio::sync::futures::OwnedNotified;

fn is_over(change: std::pin::Pin<&mut OwnedNotified>) -> bool {
    change.poll(&mut Context::from_waker(Waker::noop())) == Poll::Ready(())
}

#[test]
fn a_change_wakes_those_that_wait_for_it_and_no_others() {
    let waits = Arc::new(WaitRegistry::default());
    let [a, b] = [1, 2].map(Id);
    let (first, second, other) = (waits.begin(a), waits.begin(a), waits.begin(b));
    let (mut one, mut two, mut three) = (
        pin!(first.change()),
        pin!(second.change()),
        pin!(other.change()),
    );
    // Even one that nobody has looked at yet.
    waits.changed(a);
    assert!(is_over(one.as_mut()) && is_over(two.as_mut()));
    assert!(!is_over(three.as_mut()));
    waits.changed(b);
    assert!(is_over(three.as_mut()));
    let mut later = pin!(first.change());
    assert!(!is_over(later.as_mut()), "what was before does not count");
}

#[test]
fn nothing_is_kept_when_nobody_waits() {
    let waits = Arc::new(WaitRegistry::default());
    let id = Id(1);
    let (first, second) = (waits.begin(id), waits.begin(id));
    drop(first);
    let mut change = pin!(second.change());
    waits.changed(id);
    assert!(is_over(change.as_mut()));
    drop(second);
    assert!(waits.lock().is_empty());
    waits.changed(id);
}
