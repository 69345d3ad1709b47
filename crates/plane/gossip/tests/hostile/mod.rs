//! Sends invalid datagrams to one of three members. Each must be dropped and counted by reason, with no
//! response and no state change.

use crate::kit;

mod liars;
mod malformed;
mod outsiders;
mod random;
mod strangers;

use std::net::SocketAddr;

use foca::{Codec, Message, PostcardCodec, State};
use kit::stage::{Stage, case, ring, sealer};
use kit::{CLUSTER, Dice, World, address, id, key, who};
use prism_gossip::protocol::{
    GossipEnvelope, HEAD, MAX_BODY, MAX_DATAGRAM, MessageTarget, Op, Peer, PeerMsg, Profile,
    ProfileVersion, Reply, TAG, WINDOW, letter_body,
};
use prism_gossip::{DropReason, GossipKey, KeyId, KeyRing, Tags};
use prism_types::Id;
use proptest::prelude::*;

fn ask(op: Op) -> PeerMsg {
    PeerMsg::Ask { request: 1, op }
}

const NO_KEY: DropReason = DropReason::UnknownKey(KeyId([0; 4]));

/// A last profile of a member, as it would write it itself.
fn leaving(stage: &mut Stage, n: usize) -> Profile {
    Profile {
        who: who(n),
        incarnation: stage.peer(n).incarnation,
        version: 1 << 40,
        left: true,
        tags: Tags::default(),
    }
}
