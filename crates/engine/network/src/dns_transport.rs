//! Frames DNS messages for TCP, and fits them into the size that a UDP client accepts.

use simple_dns::rdata::OPT;
use simple_dns::{Packet, PacketFlag};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const PLAIN_SIZE: u16 = 512;
const EDNS_SIZE: u16 = 1232;
/// A record with a compressed name and no data.
const MIN_RECORD_SIZE: usize = 12;

/// The relay's own EDNS record. A client's options are never passed on.
pub(crate) fn edns_record<'a>() -> OPT<'a> {
    OPT {
        opt_codes: Vec::new(),
        udp_packet_size: EDNS_SIZE,
        version: 0,
    }
}

pub(crate) async fn read_message(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let length = stream.read_u16().await.ok()?;
    let mut message = vec![0; usize::from(length)];
    stream.read_exact(&mut message).await.ok()?;
    Some(message)
}

pub(crate) async fn write_message(stream: &mut TcpStream, message: &[u8]) -> Option<()> {
    let length = u16::try_from(message.len()).ok()?.to_be_bytes();
    stream
        .write_all(&[&length[..], message].concat())
        .await
        .ok()
}

/// Marks a long reply as truncated. The answers that fit stay, for clients that cannot use TCP.
pub(crate) fn fit_datagram(query: &[u8], reply: Vec<u8>) -> Option<Vec<u8>> {
    let offered = Packet::parse(query)
        .ok()?
        .opt()
        .map_or(0, |opt| opt.udp_packet_size);
    let size = usize::from(offered.clamp(PLAIN_SIZE, EDNS_SIZE));
    if reply.len() <= size {
        return Some(reply);
    }
    let mut packet = Packet::parse(&reply).ok()?;
    packet.set_flags(PacketFlag::TRUNCATION);
    packet.name_servers.clear();
    packet.additional_records.clear();
    (0..=packet.answers.len().min(size / MIN_RECORD_SIZE))
        .rev()
        .find_map(|count| {
            packet.answers.truncate(count);
            packet
                .build_bytes_vec_compressed()
                .ok()
                .filter(|bytes| bytes.len() <= size)
        })
}

#[cfg(test)]
mod tests {
    use simple_dns::rdata::RData;
    use simple_dns::{CLASS, ResourceRecord};

    use super::*;

    #[test]
    fn a_long_reply_is_truncated_unless_edns_makes_room() {
        let data = RData::A(std::net::Ipv4Addr::LOCALHOST.into());
        let mut reply = Packet::new_reply(7);
        reply.answers =
            vec![ResourceRecord::new("web".try_into().unwrap(), CLASS::IN, 5, data); 50];
        let reply = reply.build_bytes_vec_compressed().unwrap();
        for (edns, expected) in [(None, (31, true)), (Some(edns_record()), (50, false))] {
            let mut query = Packet::new_query(7);
            *query.opt_mut() = edns;
            let sent = fit_datagram(&query.build_bytes_vec().unwrap(), reply.clone()).unwrap();
            let sent = Packet::parse(&sent).unwrap();
            assert_eq!(
                (sent.answers.len(), sent.has_flags(PacketFlag::TRUNCATION)),
                expected
            );
        }
    }
}
