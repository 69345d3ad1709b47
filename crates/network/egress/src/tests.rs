//! Tests the decisions about hosts, requests and secrets, without any traffic.

use std::net::SocketAddr;

use hyper::Request;
use prism_types::model::{ModelApi, ModelProvider};

use crate::access::HostAccess::{self, Filtered, Metered, Open};
use crate::access::Refusal;
use crate::policy::Policy;
use crate::{Credential, MeterSettings, MeteredApi, Settings};

/// The address of `good.test` and `twin.test`.
const SHARED: &str = "203.0.113.7";
const FETCH: &str = "GET good.test/repo/*";

fn settings(rules: &[&str], model_url: Option<&str>, key: Option<&str>) -> Settings {
    let id = prism_types::Id(1);
    Settings {
        allow: rules.iter().map(|rule| rule.parse().unwrap()).collect(),
        credentials: vec![Credential {
            host: "good.test:443".parse().unwrap(),
            tls: true,
            header: "Authorization: key".to_owned(),
        }],
        meter: model_url.map(|url| MeterSettings {
            owner: id,
            work: id,
            namespace: "team".parse().unwrap(),
            apis: vec![MeteredApi {
                api: ModelApi {
                    provider: ModelProvider::OpenAi,
                    url: Some(url.to_owned()),
                    keep_bodies: false,
                },
                key: key.map(str::to_owned),
            }],
            hub_socket: Default::default(),
            journal_dir: Default::default(),
            secrets_dir: Default::default(),
        }),
        ..Default::default()
    }
}

fn policy(rules: &[&str], model_url: Option<&str>) -> Policy {
    after_lookups(settings(rules, model_url, Some("key")))
}

fn after_lookups(settings: Settings) -> Policy {
    let policy = Policy::new(settings, Default::default());
    for name in ["good.test", "twin.test"] {
        policy.record_lookup(name, SHARED.parse().unwrap());
    }
    policy
}

fn at(address: &str, port: u16) -> SocketAddr {
    SocketAddr::new(address.parse().unwrap(), port)
}

fn access(policy: &Policy, to: SocketAddr, host: &str, is_tls: bool) -> Option<HostAccess> {
    policy.host_access(&policy.route_tcp(to)?, host, is_tls)
}

/// Sends an HTTPS request for `good.test`, and returns whether it gets the secret.
fn send(policy: &Policy, line: &str, headers: &[(&str, &str)]) -> Result<bool, Refusal> {
    let (method, path) = line.split_once(' ').unwrap();
    let mut request = Request::builder().method(method).uri(path);
    for (name, value) in headers.iter().chain(&[("host", "good.test")]) {
        request = request.header(*name, *value);
    }
    let (mut head, ()) = request.body(()).unwrap().into_parts();
    let route = policy.route_tcp(at(SHARED, 443)).ok_or(Refusal::Host)?;
    policy.admit(&route, Some("good.test"), &mut head)?;
    Ok(head.headers.contains_key("authorization"))
}

#[test]
fn a_request_rule_replaces_the_access_that_a_secret_gives() {
    assert_eq!(send(&policy(&[], None), "PUT /a", &[]), Ok(true));
    let filtered = policy(&[FETCH], None);
    assert_eq!(send(&filtered, "GET /repo/a", &[]), Ok(true));
    assert_eq!(
        send(&filtered, "PUT /repo/a?token=b", &[]),
        Err(Refusal::Request("PUT good.test/repo/a".to_owned()))
    );
    let other_port = policy(&["GET http://good.test/*"], None);
    assert_eq!(send(&other_port, "GET /a", &[]), Err(Refusal::Host));
}

#[test]
fn a_plain_rule_lets_other_requests_pass_without_the_secret() {
    for plain in ["internet", "good.test", SHARED] {
        let policy = policy(&[FETCH, plain], None);
        assert_eq!(send(&policy, "GET /repo/a", &[]), Ok(true), "{plain}");
        assert_eq!(send(&policy, "PUT /repo/a", &[]), Ok(false), "{plain}");
    }
}

#[test]
fn headers_cannot_widen_a_request_rule() {
    let policy = policy(&[FETCH], None);
    let with = |header| send(&policy, "GET /repo/a", &[header]);
    assert_eq!(with(("X-HTTP-Method-Override", "GET")), Ok(true));
    for header in [
        ("X-HTTP-Method-Override", "DELETE"),
        ("X_Method_Override", "PUT"),
        ("X-Original-URL", "/admin"),
        ("Upgrade", "websocket"),
    ] {
        assert!(with(header).is_err(), "{header:?}");
    }
}

#[test]
fn another_allowed_name_does_not_open_a_filtered_address() {
    let policy = policy(&[FETCH, "twin.test", "other.test"], None);
    let to = at(SHARED, 443);
    assert!(policy.route_tcp(to).unwrap().is_filtered);
    assert!(!policy.route(to).unwrap().carries_udp());
    assert_eq!(access(&policy, to, "good.test", true), Some(Filtered));
    assert_eq!(access(&policy, to, "good.test", false), None);
    assert_eq!(access(&policy, to, "twin.test", true), Some(Open));
    assert_eq!(access(&policy, to, "other.test", true), None);
}

#[test]
fn other_lookups_cannot_displace_a_filtered_host() {
    let policy = policy(&[FETCH, "*.twin.test"], None);
    for n in 0..100 {
        policy.record_lookup(&format!("{n}.twin.test"), SHARED.parse().unwrap());
    }
    assert!(policy.route_tcp(at(SHARED, 443)).unwrap().is_filtered);
}

#[test]
fn a_request_rule_for_a_private_address_filters_every_name_there() {
    let policy = policy(&["GET http://10.0.0.5/a", "db.test"], None);
    let to = at("10.0.0.5", 80);
    policy.record_lookup("db.test", to.ip());
    assert_eq!(access(&policy, to, "db.test", false), Some(Filtered));
}

#[test]
fn a_model_api_is_metered_whatever_other_rules_allow() {
    let to = at(SHARED, 443);
    for rules in [&[][..], &["internet"], &["twin.test"], &[SHARED]] {
        let policy = policy(rules, Some("https://twin.test/v1"));
        assert_eq!(
            access(&policy, to, "twin.test", true),
            Some(Metered(vec![0]))
        );
        assert_eq!(access(&policy, to, "twin.test", false), None);
        assert_eq!(access(&policy, to, SHARED, true), None);
        assert_eq!(access(&policy, to, "good.test", true), Some(Open));
        assert!(!policy.route(to).unwrap().carries_udp());
    }
}

#[test]
fn a_server_without_a_key_is_reachable_under_no_other_name() {
    let to = at(SHARED, 443);
    for rule in ["internet", "*.test", SHARED] {
        let policy = after_lookups(settings(&[rule], Some("https://twin.test"), None));
        let named = |host| access(&policy, to, host, true);
        assert_eq!(named("twin.test"), Some(Metered(vec![0])));
        for host in ["good.test", "any.test", SHARED] {
            assert_eq!(named(host), None, "{rule} {host}");
        }
    }
}

#[test]
fn the_egress_proxy_gets_no_other_name_of_a_server_without_a_key() {
    let mut settings = settings(&["internet"], Some("https://twin.test"), None);
    settings.proxy = crate::EgressProxy::from_setting("http://127.0.0.1:3128").unwrap();
    let policy = after_lookups(settings);
    let placeholder = |name, address: &str| {
        let assigned = policy.placeholder(name, &[address.parse().unwrap()]);
        SocketAddr::new(assigned.unwrap(), 443)
    };
    let (api, alias) = (
        placeholder("twin.test", SHARED),
        placeholder("a.test", SHARED),
    );
    assert_eq!(policy.guarded_candidates(alias), ["twin.test"]);
    assert_eq!(
        access(&policy, api, "twin.test", true),
        Some(Metered(vec![0]))
    );
    assert!(policy.route_tcp(alias).is_none());
    assert!(
        policy
            .route_tcp(placeholder("b.test", "203.0.113.8"))
            .is_some()
    );
}

#[test]
fn a_server_without_a_key_is_reachable_at_no_other_address_of_its_node() {
    let url = Some("http://host.prism.internal:8080");
    let policy = after_lookups(settings(&["127.0.0.0/8"], url, None));
    assert!(policy.route_tcp(at("127.0.0.1", 8080)).is_some());
    assert!(policy.route_tcp(at("127.0.0.2", 8080)).is_none());
    assert!(policy.route_tcp(at("127.0.0.2", 8081)).is_some());
}

#[test]
fn the_key_does_not_go_to_an_address_that_the_run_chose() {
    let policy = policy(&["internet"], Some("http://twin.test"));
    let to = at("203.0.113.8", 80);
    assert_eq!(access(&policy, to, "twin.test", false), None);
    assert_eq!(policy.guarded_candidates(to), ["twin.test"]);
}

#[test]
fn a_model_api_at_a_private_address_needs_it_listed_and_stays_metered() {
    let to = at("10.0.0.5", 80);
    for (rules, expected) in [(&[][..], None), (&["10.0.0.5"], Some(Metered(vec![0])))] {
        let policy = policy(rules, Some("http://llm.test"));
        policy.record_lookup("llm.test", to.ip());
        assert_eq!(access(&policy, to, "llm.test", false), expected);
        assert_eq!(access(&policy, to, "any.test", false), None);
    }
}

#[test]
fn a_model_api_on_the_node_allows_only_its_port_and_host() {
    let policy = policy(&[], Some("http://host.prism.internal:8080/v1"));
    let node = |port| SocketAddr::new(prism_runtime::HOST_GATEWAY.into(), port);
    let named = |port, host| access(&policy, node(port), host, false);
    assert_eq!(named(8080, "host.prism.internal"), Some(Metered(vec![0])));
    assert_eq!(named(8080, "other.test"), None);
    assert!(policy.route_tcp(node(8081)).is_none());
}

#[test]
fn a_model_service_is_metered_under_both_names_and_only_on_its_port() {
    let policy = policy(&[], Some("http://llm:8080/v1"));
    let address = policy.models.service_address("llm").unwrap();
    for name in ["llm", "llm.team.prism.internal"] {
        assert_eq!(policy.models.service_address(name), Some(address));
        let on = |port| access(&policy, SocketAddr::new(address, port), name, false);
        assert_eq!(on(8080), Some(Metered(vec![0])));
        assert_eq!(on(9090), Some(Open));
    }
    assert_eq!(policy.models.service_address("llm.a.prism.internal"), None);
}
