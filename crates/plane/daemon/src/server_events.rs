//! Records server status changes from gossip as events. A server reported offline is also reported when it
//! returns, even after a leader change.

use std::collections::BTreeMap;

use prism_control::Control;
use prism_gossip::{Member, MemberState};
use prism_state::{
    Command, ServerRecord, ServerSeen, Subject, decode_event, event_key, events_prefix,
};
use prism_store::{Key, KeyRange};
use prism_types::NodeId;

/// Among so many of the last events a new leader looks for what was told before.
const LOOK_BACK: u64 = 20_000;

#[derive(Default)]
pub(crate) struct ServerEvents {
    /// `None` until it was read from the log.
    told: Option<BTreeMap<NodeId, ServerSeen>>,
}

impl ServerEvents {
    /// Keeps an event of each server that gossip sees otherwise than before.
    pub(crate) async fn tell(
        &mut self,
        control: &Control,
        servers: &[ServerRecord],
        members: &[Member],
    ) {
        if self.told.is_none() && servers.len() > 1 {
            self.told = Some(told_before(control).await);
        }
        let Some(told) = &mut self.told else { return };
        for member in members
            .iter()
            .filter(|member| servers.iter().any(|server| server.id == member.id))
        {
            let id = member.id;
            let seen = match member.state {
                MemberState::Alive => ServerSeen::Back,
                _ if member.me => continue,
                MemberState::Suspect => ServerSeen::Suspect,
                MemberState::Down => ServerSeen::Failed,
                MemberState::Left => ServerSeen::Left,
            };
            // That one is well of which nothing was told is no news.
            if seen == *told.get(&id).unwrap_or(&ServerSeen::Back) {
                continue;
            }
            tracing::warn!(server = %id, ?seen, "gossip: a server's status changed");
            match control
                .propose(Command::NoteServer { id, seen }, None)
                .await
            {
                Ok(_) => {
                    told.insert(id, seen);
                }
                Err(why) => tracing::warn!(%why, "cannot record a server's gossip status"),
            }
        }
    }
}

/// As far as it can be read: these events are hints.
async fn told_before(control: &Control) -> BTreeMap<NodeId, ServerSeen> {
    let next = control.read(|s| s.meta().events_next).await;
    let mut range = KeyRange::prefix(Key::from(events_prefix().to_owned()));
    range.start = Key::from(event_key(next.saturating_sub(LOOK_BACK)));
    let mut told = BTreeMap::new();
    while let Ok(page) = control.store().range(range.clone(), None, 256).await {
        told.extend(page.items.iter().filter_map(|item| {
            let event = decode_event(&item.key, &item.value).ok()?;
            let Subject::Node(id) = event.subject else {
                return None;
            };
            let seen = match &*event.kind {
                "server.suspect" => ServerSeen::Suspect,
                "server.failed" => ServerSeen::Failed,
                "server.left" => ServerSeen::Left,
                "server.back" => ServerSeen::Back,
                _ => return None,
            };
            Some((id, seen))
        }));
        match page.items.last() {
            Some(last) if page.more => range = range.after(&last.key),
            _ => break,
        }
    }
    told
}
