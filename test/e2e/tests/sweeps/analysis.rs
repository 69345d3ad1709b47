//! Tests the routes behind a sweep's charts and table.

use prism_e2e::{Server, until};
use serde_json::{Value, json};

use super::{run, write_sweep};

fn get(server: &Server, path: &str) -> Value {
    server
        .api()
        .get(&format!("/api/v1/sweeps/s/{path}"))
        .expect(200)
        .json()
}

fn indexes(beams: &Value) -> Value {
    let beams = beams.as_array().expect("a list of beams");
    beams.iter().map(|beam| beam["index"].clone()).collect()
}

#[test]
fn failed_and_diverged_beams_are_listed_but_not_ranked() {
    let server = Server::start();
    let script =
        "say acc 0; case $X in 4) say acc NaN;; 50) say acc 50; exit 1;; *) say acc $X;; esac";
    let file = write_sweep(
        &server.place,
        script,
        "space: {x: [3.10, 10, 4, 50, 2]}\nretries: 0",
    );
    run(&server.place, &file, 3);

    let analysis = get(&server, "analysis?curve_wait=20s");
    assert_eq!(indexes(&analysis["samples"]), json!([0, 1, 4]));
    assert_eq!(analysis["samples"][0]["point"], json!(["3.10"]));
    assert_eq!(analysis["diverged"], 1);
    assert_eq!(analysis["curves"][2]["values"], json!([0.0, null]));
    let best = get(&server, "analysis?best_percent=10&beam=3");
    assert_eq!(indexes(&best["samples"]), json!([1]));
    assert_eq!(indexes(&best["curves"]), json!([1, 3]));

    let first = get(&server, "beams?limit=2");
    assert_eq!(indexes(&first["items"]), json!([1, 0]));
    let rest = format!("cursor={}", first["next"].as_str().unwrap());
    for (query, expected) in [
        (rest.as_str(), json!([4, 2, 3])),
        ("sort=point.x", json!([4, 0, 2, 1, 3])),
        ("sort=objective&order=asc", json!([4, 0, 1, 2, 3])),
        ("state=FAILED", json!([3])),
    ] {
        let page = get(&server, &format!("beams?{query}"));
        assert_eq!(indexes(&page["items"]), expected, "{query}");
    }
    server
        .api()
        .get("/api/v1/sweeps/s/beams?sort=point.y")
        .expect(400);
}

#[test]
fn a_beam_has_a_curve_while_it_trains_and_a_rank_afterwards() {
    let server = Server::start();
    let script = "say acc 1; say acc 2; exec sleep 300";
    let file = write_sweep(&server.place, script, "space: {x: [1]}");
    server.ctl(&["sweep", "run", &file, "--detach"]).expect(0);
    until("the curve and the table show the latest value", || {
        let has_curve = get(&server, "analysis")["curves"][0]["steps"] == json!([1, 2]);
        let has_row = get(&server, "beams")["items"][0]["result"][0]["text"] == "2";
        (has_curve && has_row).then_some(())
    });
    assert_eq!(get(&server, "analysis")["ranked"], 0);

    server.ctl(&["sweep", "finish", "s"]).expect(0);
    server.finished("s");
    let analysis = get(&server, "analysis");
    assert_eq!(analysis["samples"][0]["value"], 2.0);
    assert_eq!(analysis["curves"][0]["running"], false);
}
