//! Tests of the `protocol::wire` module.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use prism_gossip::internals::{Body, MAX_HAVES, read};
use prism_gossip::protocol::{
    GossipEnvelope, MessageTarget, Op, Peer, PeerMsg, Profile, ProfileVersion, Reply, letter_body,
};
use prism_gossip::{KeyId, MAX_KEYS, MemberIdentity, Tags};
use prism_types::{Id, NodeId};

/// The longest profile that there can be.
fn longest() -> Profile {
    let tags: BTreeMap<String, String> = (0..Tags::MAX_ENTRIES)
        .map(|n| (format!("{n:04}"), "v".repeat(4)))
        .collect();
    let far: SocketAddr = "[fd00:ffff:ffff:ffff:ffff:ffff:ffff:ffff]:65535"
        .parse()
        .unwrap();
    Profile {
        who: MemberIdentity {
            id: NodeId(Id(u128::MAX)),
            name: "n".repeat(63).parse().unwrap(),
            addresses: vec![far; MemberIdentity::MAX_ADDRESSES],
            raft: u64::MAX,
            roles: vec![
                "r".repeat(MemberIdentity::MAX_ROLE).parse().unwrap();
                MemberIdentity::MAX_ROLES
            ],
        },
        incarnation: (1 << 60) - 1,
        version: (1 << 60) - 1,
        left: true,
        tags: Tags::new(tags).unwrap(),
    }
}

#[test]
fn the_longest_letters_fit_a_datagram() {
    let profile = longest();
    profile.check().unwrap();
    let from = Peer::new(
        profile.who.id,
        profile.incarnation,
        profile.who.addresses[0],
    )
    .unwrap();
    let have = ProfileVersion {
        id: profile.who.id,
        age: (u64::MAX, u64::MAX),
    };
    for say in [
        PeerMsg::Profiles(vec![profile.clone()]),
        PeerMsg::Digest(vec![have; MAX_HAVES]),
        PeerMsg::Ask {
            request: u64::MAX,
            op: Op::Left(Box::new(profile)),
        },
        PeerMsg::Answer {
            request: u64::MAX,
            reply: Reply::Keys(vec![KeyId([255; 4]); MAX_KEYS]),
        },
    ] {
        let to = Some(MessageTarget {
            id: from.id,
            incarnation: u64::MAX,
        });
        let letter = GossipEnvelope { from, to, say };
        let body = letter_body(&letter);
        match read(&body) {
            Ok(Body::Letter(read)) => assert_eq!(*read, letter),
            _ => panic!("{letter:?}"),
        }
    }
}
