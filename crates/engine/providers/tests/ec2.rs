//! How the `ec2` provider treats the responses of a scripted loopback server.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use prism_providers::{Provider, ProviderError};
use serde_json::json;

use crate::{deadline, machine, with_provider};

fn serve(listener: &TcpListener, (status, body): (u16, String)) -> std::io::Result<String> {
    let mut stream = BufReader::new(listener.accept()?.0);
    let mut length = 0;
    for line in stream.by_ref().lines() {
        match line?.to_lowercase().split_once(": ") {
            Some(("content-length", value)) => length = value.parse().expect("a number"),
            Some(_) => {}
            None if length > 0 => break,
            None => {}
        }
    }
    let mut request = String::new();
    stream.by_ref().take(length).read_to_string(&mut request)?;
    let head = format!("HTTP/1.1 {status} X\r\ncontent-length: {}", body.len());
    write!(stream.get_mut(), "{head}\r\nretry-after: 7\r\n\r\n{body}")?;
    Ok(request)
}

/// Returns the call's result and the bodies of its requests.
fn exchange<T>(
    responses: Vec<(u16, String)>,
    call: impl FnOnce(&dyn Provider) -> T,
) -> (T, Vec<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let (sender, requests) = std::sync::mpsc::channel();
    let count = responses.len();
    std::thread::spawn(move || {
        for response in responses {
            let _test_failed = sender.send(serve(&listener, response).expect("a request"));
        }
    });
    let ec2 = json!({
        "region": "us-east-1", "instance_type": "c5.large", "image": "ami-12345678",
        "endpoint": url, "access_key_secret": "key", "secret_key_secret": "key",
    });
    let result = with_provider(json!({"provider": "ec2", "ec2": ec2}), call);
    let next = |_| requests.recv_timeout(std::time::Duration::from_secs(60));
    (result, (0..count).flat_map(next).collect())
}

fn failure(status: u16, code: &str) -> (u16, String) {
    let error = format!("<Error><Code>{code}</Code><Message>cause</Message></Error>");
    (
        status,
        format!("<Response><Errors>{error}</Errors></Response>"),
    )
}

/// Instances named `burst-1`, each with its ID, state and cluster.
fn page(instances: &[(&str, &str, &str)], next: &str) -> (u16, String) {
    let tag = |key, value| format!("<item><key>prism:{key}</key><value>{value}</value></item>");
    let items = String::from_iter(instances.iter().map(|(id, state, cluster)| {
        let tags = tag("cluster", *cluster) + &tag("pool", "burst") + &tag("machine", "burst-1");
        format!(
            "<item><instancesSet><item><instanceId>{id}</instanceId><tagSet>{tags}</tagSet>\
             <instanceState><name>{state}</name></instanceState></item></instancesSet></item>"
        )
    }));
    let xml = format!(
        "<DescribeInstancesResponse xmlns=\"http://ec2.amazonaws.com/doc/2016-11-15/\">\
         <reservationSet>{items}</reservationSet><nextToken>{next}</nextToken></DescribeInstancesResponse>"
    );
    (200, xml)
}

#[test]
fn a_listing_has_every_page_and_only_the_pools_live_instances() {
    let pages = vec![
        page(&[("a", "running", "home"), ("b", "running", "x")], "more"),
        page(&[("c", "terminated", "home"), ("d", "stopped", "home")], ""),
    ];
    let (listed, requests) = exchange(pages, |p| p.list(deadline()));
    let ids = Vec::from_iter(listed.unwrap().into_iter().map(|machine| machine.id));
    assert_eq!(ids, ["a", "d"]);
    assert!(requests[1].ends_with("NextToken=more"));
}

#[test]
fn a_bad_page_fails_the_listing() {
    for bad in [
        failure(500, "InternalError"),
        (200, "<html/>".to_owned()),
        (200, "<DescribeInstancesResponse/>".to_owned()),
        (200, page(&[], "").1[..100].to_owned()),
    ] {
        let (listed, _) = exchange(vec![page(&[], "more"), bad], |p| p.list(deadline()));
        assert!(listed.is_err());
    }
}

#[test]
fn errors_are_refusals_temporary_or_unknown() {
    for (response, expected) in [
        (failure(401, "AuthFailure"), "refused"),
        (failure(400, "Unsupported"), "refused"),
        (failure(400, "VcpuLimitExceeded"), "in 7000 ms"),
        (failure(500, "InsufficientInstanceCapacity"), "in 7000 ms"),
        (failure(503, "RequestLimitExceeded"), "in 7000 ms"),
        ((429, "from a proxy".to_owned()), "in 7000 ms"),
        (failure(500, "InternalError"), "unknown"),
        (failure(400, "IdempotentParameterMismatch"), "unknown"),
        ((408, "from a proxy".to_owned()), "unknown"),
    ] {
        let (created, _) = exchange(vec![response], |p| p.create(&machine(), deadline()));
        let error = created.unwrap_err();
        let found = match &error {
            ProviderError::Refused(_) => "refused".to_owned(),
            ProviderError::Later(_, delay) => format!("in {} ms", delay.0),
            ProviderError::Unknown(_) => "unknown".to_owned(),
        };
        assert_eq!(found, expected, "{error}");
    }
}

#[test]
fn a_removal_terminates_duplicates_and_accepts_one_that_is_gone() {
    let responses = vec![
        page(&[("a", "running", "home"), ("b", "pending", "home")], ""),
        failure(400, "InvalidInstanceID.NotFound"),
        (200, "<TerminateInstancesResponse/>".to_owned()),
    ];
    let (removed, requests) = exchange(responses, |p| p.remove("burst-1", deadline()));
    assert_eq!(removed, Ok(()));
    assert!(requests[2].ends_with("InstanceId.1=b"));
}
