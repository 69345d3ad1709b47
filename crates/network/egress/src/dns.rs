//! DNS server for a sandbox. If the sandbox is attached to the service network (is a "member"),
//! queries go to that network's gateway first. Other names go to the configured servers, or to the
//! host's resolver with its `/etc/hosts` and search domains.

use std::net::IpAddr;
use std::time::Duration;

use prism_dns::{Transport, edns_record, fit_datagram, forward, read_message, write_message};
use prism_types::HOST_NAMES;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::name_servers;
use crate::namespace::{Addresses, V4};
use crate::relay::Relay;

const TTL_SECONDS: u32 = 30;
/// Maximum number of addresses per reply, because the egress policy stores each one.
const ADDRESSES_MAX: usize = 64;
/// Behind a proxy, queries for public names may get no answer.
const PROXIED_LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
const TCP_IDLE_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn answer_udp(relay: &Relay, query: &[u8]) -> Option<Vec<u8>> {
    fit_datagram(query, answer(relay, query).await?)
}

/// Answers queries until the client closes the connection or is idle for too long.
pub(crate) async fn serve_tcp(relay: &Relay, mut client: TcpStream) {
    while let Ok(Ok(query)) = timeout(TCP_IDLE_TIMEOUT, read_message(&mut client)).await
        && let Some(reply) = answer(relay, &query).await
        && let Ok(Ok(())) = timeout(TCP_IDLE_TIMEOUT, write_message(&mut client, &reply)).await
    {
    }
}

async fn answer(relay: &Relay, bytes: &[u8]) -> Option<Vec<u8>> {
    let policy = &relay.policy;
    let query = Packet::parse(bytes).ok()?;
    let question = query.questions.first()?;
    let name = question.qname.to_string().to_ascii_lowercase();
    let mut reply = Packet::new_reply(query.id());
    reply.set_flags(PacketFlag::RECURSION_DESIRED | PacketFlag::RECURSION_AVAILABLE);
    reply.questions.push(question.clone());
    *reply.opt_mut() = query.opt().map(|_| edns_record());
    let is_valid_name = question.qname.get_labels().len() == name.split('.').count()
        && name
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b));
    let is_host = HOST_NAMES.contains(&&*name);
    let model_service = policy.models.service_address(&name);
    let mut is_gateway_down = false;
    if !is_host && model_service.is_none() && relay.inside.member.is_some() {
        let reply = name_servers::ask_gateway(&relay.inside, bytes).await;
        if let Some(answer) = reply.as_deref().and_then(name_servers::final_answer) {
            return Some(answer);
        }
        is_gateway_down = reply.is_none();
    }
    // Rebuild the query from only its question, so that no other data from the sandbox is forwarded.
    let mut sanitized = Packet::new_query(query.id());
    sanitized.set_flags(PacketFlag::RECURSION_DESIRED);
    sanitized.questions.push(question.clone());
    *sanitized.opt_mut() = query.opt().map(|_| edns_record());
    let sanitized = sanitized.build_bytes_vec().ok()?;
    let found = if is_host {
        Ok(vec![V4.host])
    } else if let Some(address) = model_service {
        look_up_model_service(relay, &name, address).await
    } else if is_gateway_down && looks_like_service(&name) {
        // Another resolver could return an unrelated host, or an NXDOMAIN that clients cache.
        Err(RCODE::ServerFailure)
    } else if !is_valid_name || !policy.may_look_up(&name) {
        policy.record_denial(describe_denial(relay, &name));
        Err(RCODE::NameError)
    } else if matches!(question.qtype, QTYPE::TYPE(TYPE::A | TYPE::AAAA)) {
        look_up(relay, &name, &sanitized).await
    } else if relay.name_servers.is_empty() {
        return forward(
            &prism_dns::host_servers(),
            &sanitized,
            Transport::UdpThenTcp,
        )
        .await;
    } else {
        return forward(&relay.name_servers, &sanitized, Transport::UdpThenTcp).await;
    };
    *reply.rcode_mut() = found.as_ref().err().copied().unwrap_or(RCODE::NoError);
    for address in found.unwrap_or_default() {
        let data = match (address, question.qtype) {
            _ if reply.answers.len() == ADDRESSES_MAX => break,
            (IpAddr::V4(address), QTYPE::TYPE(TYPE::A)) => RData::A(address.into()),
            (IpAddr::V6(address), QTYPE::TYPE(TYPE::AAAA)) => RData::AAAA(address.into()),
            _ => continue,
        };
        policy.record_lookup(&name, address);
        reply.answers.push(ResourceRecord::new(
            question.qname.clone(),
            CLASS::IN,
            TTL_SECONDS,
            data,
        ));
    }
    reply.build_bytes_vec_compressed().ok()
}

/// Allowing a provider's own host would not help a client that ignores the URL of its API.
fn describe_denial(relay: &Relay, name: &str) -> String {
    match relay.policy.models.replaced_provider(name) {
        Some(provider) => {
            format!("{name} (give the program's {provider} client the URL in `model_apis`)")
        }
        None => name.to_owned(),
    }
}

/// Answers with the address that leads to the relay, provided that the service exists.
async fn look_up_model_service(
    relay: &Relay,
    name: &str,
    address: IpAddr,
) -> Result<Vec<IpAddr>, RCODE> {
    let found = relay.model_services.look_up(name).await;
    if found == Err(RCODE::NameError) {
        let denial = format!("{name} (no workload of this name is reachable)");
        relay.policy.record_denial(denial);
    }
    found.map(|_| vec![address])
}

fn looks_like_service(name: &str) -> bool {
    !name.trim_start_matches("tasks.").contains('.')
        || name.ends_with(prism_types::service_net::DOMAIN)
}

fn map_loopback(address: IpAddr) -> IpAddr {
    if address.is_loopback() {
        Addresses::for_family(address).host
    } else {
        address
    }
}

async fn look_up(relay: &Relay, name: &str, query: &[u8]) -> Result<Vec<IpAddr>, RCODE> {
    // Resolve hosts that receive credentials or model keys on the node, so that a name server from
    // the user's spec cannot redirect them.
    let credentials = &relay.policy.settings.credentials;
    let gets_secrets =
        credentials.iter().any(|it| it.host.has_name(name)) || relay.policy.models.has_name(name);
    if !relay.name_servers.is_empty() && !gets_secrets {
        let reply = forward(&relay.name_servers, query, Transport::UdpThenTcp).await;
        let found = prism_dns::addresses(&reply.ok_or(RCODE::ServerFailure)?)?;
        return Ok(found
            .iter()
            .map(|found| map_loopback(found.to_canonical()))
            .collect());
    }
    if !relay.policy.may_proxy(name) {
        return look_up_on_host(name).await;
    }
    let found = timeout(PROXIED_LOOKUP_TIMEOUT, look_up_on_host(name)).await;
    // After a timeout the name could still resolve to a private address, which the proxy would then connect to.
    if found.is_err() && !relay.policy.has_exact_name(name) {
        relay.policy.record_denial(format!(
            "{name} (the node's DNS lookup timed out; list the exact name)"
        ));
        return Err(RCODE::ServerFailure);
    }
    let found = found.ok().and_then(Result::ok).unwrap_or_default();
    let placeholder = relay.policy.placeholder(name, &found);
    Ok(placeholder.map_or(found, |address| vec![address]))
}

pub(crate) async fn look_up_on_host(name: &str) -> Result<Vec<IpAddr>, RCODE> {
    match tokio::net::lookup_host((name, 0)).await {
        Ok(found) => Ok(found
            .map(|found| map_loopback(found.ip().to_canonical()))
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
