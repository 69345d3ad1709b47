//! Tests which pages are requested from a workload.

use crate::page_requests;

#[test]
fn a_published_port_gets_requests_only_if_it_is_an_apps_port() {
    for (labels, expected) in [("{}", &[][..]), ("{deploy/origin: here}", &[80])] {
        let text = format!(
            "workload: a\nimage: a\nenv: {{PORT: '80'}}\npublish: ['1:5432', '2:80']\nlabels: {labels}"
        );
        let spec = prism_spec::parse_workload_file("a.yaml", text.as_bytes()).unwrap();
        let requests = page_requests(&spec.instance, &spec.policy.publish, &[], &[]);
        assert_eq!(Vec::from_iter(requests.iter().map(|it| it.port)), expected);
    }
}
