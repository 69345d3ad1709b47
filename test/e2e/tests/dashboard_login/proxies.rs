//! Requests as reverse proxies forward them.

use prism_e2e::Server;
use prism_e2e::dashboard::Visitor;

use super::{SERVER, attributes, cookie_path, login_link, token_form};

fn assert_links_have_base_path(html: &str) {
    let urls = [" href=\"", " src=\"", " action=\""]
        .map(|start| attributes(html, start))
        .concat();
    assert!(urls.len() > 5, "{html}");
    for url in urls {
        assert!(!url.starts_with('/') || url.starts_with("/prism/"), "{url}");
    }
}

#[test]
fn a_public_url_works_with_and_without_the_proxy() {
    let server = Server::start_with(&["--public-url=https://proxy.test/prism/"]);
    let api = server.api();
    assert!(login_link(&server, "https://proxy.test").starts_with("/prism/ui/login?"));
    let direct = format!("http://{}", api.address);
    for (origin, prefix) in [
        ("https://proxy.test", ""),
        (direct.as_str(), "/prism"),
        ("https://proxy.test", "/prism"),
    ] {
        let path = format!("{prefix}/ui/login");
        let login =
            Visitor::anonymous(api).send("POST", &path, &[("origin", origin)], &token_form(api));
        assert_eq!(login.header("location").unwrap(), cookie_path(&login) + "/");
        let cookie = login.header("set-cookie").unwrap();
        assert!(cookie.contains("Path=/prism/ui/s/") && cookie.contains("HttpOnly"));
        assert_eq!(cookie.contains("Secure"), origin != direct);
        let visitor = Visitor::after(api, &login);
        let page = visitor.get(&format!("{prefix}/")).expect(200).text();
        assert_links_have_base_path(&page);
        visitor.get(attributes(&page, " src=\"")[0]).expect(200);
    }
}

#[test]
fn forwarded_headers_need_no_setting() {
    let server = SERVER.get();
    let api = server.api();
    let headers = [
        ("origin", "https://proxy.test"),
        ("x-forwarded-host", "proxy.test"),
        ("x-forwarded-proto", "https"),
        ("x-forwarded-prefix", "/prism"),
    ];
    let login = Visitor::anonymous(api).send("POST", "/ui/login", &headers, &token_form(api));
    let page = Visitor::after(api, &login.expect(303)).send("GET", "/ui/jobs", &headers, "");
    assert_links_have_base_path(&page.expect(200).text());
}

#[test]
fn a_refusal_names_both_origins_and_the_setting() {
    let server = SERVER.get();
    let api = server.api();
    let origin = [("origin", "http://proxy.test")];
    let page = Visitor::anonymous(api).send("POST", "/ui/login", &origin, &token_form(api));
    let page = page.expect(403).text();
    for expected in ["proxy.test", api.address.as_str(), "--public-url"] {
        assert!(page.contains(expected), "{page}");
    }
}
