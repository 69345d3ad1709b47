//! DNS server for a sandbox. Uses the host's resolver, including `/etc/hosts` and search domains.

use std::net::IpAddr;
use std::time::Duration;

use prism_types::HOST_NAMES;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};

use crate::namespace::{Addresses, V4};
use crate::policy::Policy;

const SECONDS_GOOD: u32 = 30;
/// So many fit into the 512 bytes that every client takes.
const ADDRESSES_MAX: usize = 8;

pub(crate) async fn answer(policy: &Policy, query: &[u8]) -> Option<Vec<u8>> {
    let query = Packet::parse(query).ok()?;
    let question = query.questions.first()?;
    let name = question.qname.to_string().to_ascii_lowercase();
    let mut reply = Packet::new_reply(query.id());
    reply.set_flags(PacketFlag::RECURSION_DESIRED | PacketFlag::RECURSION_AVAILABLE);
    reply.questions.push(question.clone());
    let is_plain = question.qname.get_labels().len() == name.split('.').count()
        && name
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b));
    let found = if HOST_NAMES.contains(&&*name) {
        Ok(vec![V4.host])
    } else if !is_plain || !policy.may_look_up(&name) {
        policy.note_refused(name.clone());
        Err(RCODE::NameError)
    } else if matches!(question.qtype, QTYPE::TYPE(TYPE::A | TYPE::AAAA)) {
        look_up(&name).await
    } else {
        // Asked anew, with nothing else that the run has written.
        let mut alone = Packet::new_query(query.id());
        alone.set_flags(PacketFlag::RECURSION_DESIRED);
        alone.questions.push(question.clone());
        return forward(&alone.build_bytes_vec().ok()?).await;
    };
    *reply.rcode_mut() = found.as_ref().err().copied().unwrap_or(RCODE::NoError);
    for address in found.unwrap_or_default() {
        let data = match (address, question.qtype) {
            _ if reply.answers.len() == ADDRESSES_MAX => break,
            (IpAddr::V4(address), QTYPE::TYPE(TYPE::A)) => RData::A(address.into()),
            (IpAddr::V6(address), QTYPE::TYPE(TYPE::AAAA)) => RData::AAAA(address.into()),
            _ => continue,
        };
        policy.note_resolved(&name, address);
        reply.answers.push(ResourceRecord::new(
            question.qname.clone(),
            CLASS::IN,
            SECONDS_GOOD,
            data,
        ));
    }
    reply.build_bytes_vec_compressed().ok()
}

async fn look_up(name: &str) -> Result<Vec<IpAddr>, RCODE> {
    let for_run = |address: IpAddr| {
        if address.is_loopback() {
            Addresses::like(address).host
        } else {
            address
        }
    };
    match tokio::net::lookup_host((name, 0)).await {
        Ok(found) => Ok(found
            .map(|found| for_run(found.ip().to_canonical()))
            .collect()),
        // The standard library keeps only the text of EAI_AGAIN, which is glibc's or musl's.
        Err(e)
            if ["Temporary", "Try again"]
                .iter()
                .any(|text| e.to_string().contains(text)) =>
        {
            Err(RCODE::ServerFailure)
        }
        Err(_) => Err(RCODE::NameError),
    }
}

/// Asks the host's first name server.
async fn forward(query: &[u8]) -> Option<Vec<u8>> {
    let settings = std::fs::read_to_string("/etc/resolv.conf").ok()?;
    let server: IpAddr = settings
        .lines()
        .find_map(|line| line.strip_prefix("nameserver")?.trim().parse().ok())?;
    let socket =
        tokio::net::UdpSocket::from_std(crate::udp::connected((server, 53).into()).ok()?).ok()?;
    socket.send(query).await.ok()?;
    let mut reply = Vec::with_capacity(4_096);
    tokio::time::timeout(Duration::from_secs(5), socket.recv_buf(&mut reply))
        .await
        .ok()?
        .ok()?;
    Some(reply)
}
