//! Tracks which server, if any, is the leader. Callers check on every request because leadership
//! can change at any time.

use std::sync::Arc;

use tokio::sync::watch;

use crate::Control;

/// Who leads.
#[derive(Clone, Debug)]
pub enum LeaderState {
    /// This server.
    Here(Control),
    /// Another, to which members come at this address.
    There(String),
    /// Nobody, as far as this server knows.
    Nowhere,
}

/// Follows who leads. Cheap to clone.
#[derive(Clone, Debug)]
pub struct LeaderWatch {
    seat: watch::Receiver<LeaderState>,
    /// For a seat that never changes.
    _kept: Option<Arc<watch::Sender<LeaderState>>>,
}

impl LeaderWatch {
    /// What tells who leads, and those who follow it.
    pub fn new() -> (watch::Sender<LeaderState>, Self) {
        let (sender, seat) = watch::channel(LeaderState::Nowhere);
        (sender, Self { seat, _kept: None })
    }

    /// A server that leads for ever.
    pub fn fixed(control: Control) -> Self {
        let (sender, seat) = watch::channel(LeaderState::Here(control));
        Self {
            seat,
            _kept: Some(Arc::new(sender)),
        }
    }

    /// Who leads now.
    pub fn now(&self) -> LeaderState {
        self.seat.borrow().clone()
    }

    /// The leader, if it is this server.
    pub fn here(&self) -> Option<Control> {
        match &*self.seat.borrow() {
            LeaderState::Here(control) => Some(control.clone()),
            _ => None,
        }
    }

    /// Who leads now, and from when on [`LeaderWatch::changed`] counts.
    pub fn look(&mut self) -> LeaderState {
        self.seat.borrow_and_update().clone()
    }

    /// Waits for a change since the last [`LeaderWatch::look`]; for ever once nobody tells of any more.
    pub async fn changed(&mut self) {
        if self.seat.changed().await.is_err() {
            std::future::pending().await
        }
    }

    /// Waits until this server leads.
    pub async fn control(&mut self) -> Control {
        loop {
            if let LeaderState::Here(control) = self.look() {
                return control;
            }
            self.changed().await;
        }
    }

    /// Waits until another than the server at this address leads.
    pub async fn moved_from(&self, leader: &str) {
        let mut seats = self.clone();
        loop {
            match seats.look() {
                LeaderState::Nowhere => {}
                LeaderState::There(now) if now == leader => {}
                LeaderState::Here(_) | LeaderState::There(_) => return,
            }
            seats.changed().await;
        }
    }

    /// Waits until this leader leads no more.
    pub async fn over(&self, control: &Control) {
        let mut seats = self.clone();
        loop {
            match seats.look() {
                LeaderState::Here(now) if now.is(control) => {}
                _ => return,
            }
            seats.changed().await;
        }
    }
}
