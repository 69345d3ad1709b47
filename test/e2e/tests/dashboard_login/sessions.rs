//! Logging in and out.

use prism_e2e::dashboard::Visitor;
use prism_e2e::{cluster, until};
use prism_test_kit::needs;
use serde_json::json;

use super::{SERVER, attributes, cookie_path, login_link, token_form, with_role};

#[test]
fn the_root_is_an_index_for_json_clients() {
    let server = SERVER.get();
    let visitor = Visitor::anonymous(server.api());
    let index = visitor.send("GET", "/", &[("accept", "application/json, */*")], "");
    let index = index.expect(200).json();
    assert!(
        index["resources"]
            .as_array()
            .unwrap()
            .contains(&json!("/api/v1/jobs"))
    );
    visitor.get("/").expect(303);
}

#[test]
fn a_link_logs_in_once() {
    let server = SERVER.get();
    let link = login_link(&server, &format!("http://{}", server.api().address));
    let anonymous = Visitor::anonymous(server.api());
    let visitor = Visitor::after(server.api(), &anonymous.get(&link).expect(303));
    visitor.get("/").expect(200);
    assert_eq!(anonymous.get(&link).expect(401).header("set-cookie"), None);
}

#[test]
fn a_link_from_another_site_needs_confirmation() {
    let server = SERVER.get();
    let link = login_link(&server, &format!("http://{}", server.api().address));
    let visitor = Visitor::anonymous(server.api());
    let page = visitor
        .send("GET", &link, &[("sec-fetch-site", "cross-site")], "")
        .expect(200);
    assert_eq!(page.header("set-cookie"), None);
    let form = format!(
        "code={}",
        attributes(&page.text(), "name=\"code\" value=\"")[0]
    );
    visitor.post("/ui/login", &form).expect(303);
}

#[test]
#[needs(curl)]
fn open_passes_the_link_to_the_browser_outside_its_command_line() {
    SERVER.get().bash(
        r#"cat > browser <<'END'
#!/bin/sh
echo "$@" > arguments
curl -s --noproxy '*' -w '%{redirect_url}\n' "$1" > opened
END
chmod +x browser
BROWSER=./browser prismctl open > printed; soon cmp opened printed
grep -qx 'http://127.0.0.1:[0-9]*/login' arguments
prismctl open > printed 2> note; grep -q 'code=ps_' printed; grep -q 'no display' note"#,
    );
}

#[test]
fn login_returns_to_the_requested_page() {
    let server = SERVER.get();
    let visitor = Visitor::anonymous(server.api());
    let target = "/ui/jobs?state=FAILED&namespace=default";
    let redirect = visitor.get(target).expect(303);
    let (path, next) = redirect
        .header("location")
        .unwrap()
        .split_once('?')
        .unwrap();
    let login = visitor.post(path, &format!("{next}&{}", token_form(server.api())));
    assert_eq!(
        login.header("location").unwrap(),
        cookie_path(&login) + target
    );
}

#[test]
fn an_interrupted_form_survives_a_mistyped_token_and_is_sent_after_login() {
    let server = SERVER.get();
    let visitor = Visitor::anonymous(server.api());
    let mut page = visitor.post("/ui/tokens/new", "name=typed+earlier&role=viewer");
    for mut form in ["token=pt_wrong".to_owned(), token_form(server.api())] {
        let html = page.expect(401).text();
        for name in ["next", "form_type", "form"] {
            let value = attributes(&html, &format!("name=\"{name}\" value=\""))[0];
            form += &format!("&{name}={value}");
        }
        page = visitor.post("/ui/login", &form);
        if page.status == 307 {
            let location = page.header("location").unwrap().to_owned();
            page = Visitor::after(server.api(), &page).post(&location, &form);
        }
    }
    let tokens = server.api().get("/api/v1/tokens").text();
    assert_eq!(
        tokens.matches("typed earlier").count(),
        1,
        "{}",
        page.text()
    );
}

#[test]
fn logout_ends_only_that_session_and_its_streams() {
    let server = SERVER.get();
    let (visitor, other) = (Visitor::log_in(server.api()), Visitor::log_in(server.api()));
    let headers = [
        ("cookie", visitor.cookie.as_str()),
        ("accept", "text/event-stream"),
    ];
    let mut stream = visitor.api.follow("/ui/live", &headers).unwrap();
    visitor.post("/ui/logout", "").expect(303);
    visitor.get("/").expect(303);
    other.get("/").expect(200);
    until("the stream to end", || {
        stream.next().is_none().then_some(())
    });
    visitor.send("GET", "/ui/live", &headers, "").expect(401);
}

#[test]
fn a_session_ends_with_its_token() {
    let server = SERVER.get();
    let api = with_role(&server, "viewer");
    let visitor = Visitor::log_in(&api);
    visitor.get("/").expect(200);
    server
        .ctl(&["token", "revoke", api.token.as_deref().unwrap()])
        .expect(0);
    visitor.get("/").expect(303);
    visitor.post("/ui/login", &token_form(&api)).expect(401);
}

#[test]
fn a_session_works_on_followers_and_survives_the_leader() {
    let flags = [cluster::LOOPBACK, "--public-url=http://prism.test"];
    let mut leader = cluster::bootstrap_server("one", &flags);
    let followers = ["two", "three"].map(|name| cluster::joined(&leader, name, &flags));
    until("three voters", || {
        (cluster::voters(&leader) == 3).then_some(())
    });
    let link = login_link(&leader, "http://prism.test");
    let login = Visitor::anonymous(followers[0].api())
        .get(&link)
        .expect(303);
    let visitor = Visitor::after(followers[1].api(), &login);
    visitor.get("/ui/jobs").expect(200);
    super::permissions::assert_api_refuses(&visitor);
    leader.kill();
    until("a page from the new leader", || {
        let status = visitor.get("/ui/jobs").status;
        assert_ne!(status, 303, "the visitor was logged out");
        (status == 200).then_some(())
    });
}

#[test]
fn each_session_has_its_own_path_which_pages_do_not_contain() {
    let server = SERVER.get();
    let anonymous = Visitor::anonymous(server.api());
    let [login, other] = [(); 2].map(|()| anonymous.post("/ui/login", &token_form(server.api())));
    let (visitor, path) = (Visitor::after(server.api(), &login), cookie_path(&login));
    let jobs = format!("{path}/ui/jobs");
    assert!(!visitor.get(&jobs).expect(200).text().contains(&path));
    anonymous.get(&jobs).expect(303);
    Visitor::after(server.api(), &other).get(&jobs).expect(303);
}

#[test]
fn failed_logins_are_limited_without_locking_out_valid_ones() {
    let server = prism_e2e::Server::start_with(&[]);
    let stranger = Visitor::anonymous(server.api());
    assert!((0..50).any(|_| stranger.post("/ui/login", "token=wrong").status == 429));
    Visitor::log_in(server.api()).get("/").expect(200);
}

#[test]
fn a_download_without_a_session_fails_instead_of_saving_the_form() {
    let server = SERVER.get();
    let visitor = Visitor::anonymous(server.api());
    let redirect = visitor.get("/ui/jobs/a/file?path=b").expect(303);
    visitor
        .get(redirect.header("location").unwrap())
        .expect(401);
}

#[test]
fn another_port_cannot_approve_a_device() {
    let server = SERVER.get();
    let headers = [("sec-fetch-site", "same-site")];
    Visitor::log_in(server.api())
        .send("POST", "/ui/device", &headers, "code=A&decision=approve")
        .expect(403);
}
