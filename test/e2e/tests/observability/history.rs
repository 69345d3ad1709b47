//! The history export, against a real PostgreSQL.

use prism_e2e::cluster::{self, IGNORE_PRESSURE};
use prism_e2e::net::{connect_machines, run_in_netns};
use prism_e2e::{Server, TestEnv, until};
use prism_test_kit::{every_test, long};
use serde_json::json;

use super::postgres::{PASSWORD, Postgres};

every_test!(needs(root, iproute2, postgres));

fn with_postgres(test: &str, body: impl FnOnce(&mut Postgres)) {
    run_in_netns(&format!("observability::history::{test}"), || {
        connect_machines(&[], "ip link set lo up").expect("loopback starts");
        body(&mut Postgres::new());
        String::new()
    });
}

fn start_server(postgres: &Postgres) -> Server {
    cluster::bootstrap_server(
        "s1",
        &[cluster::LOOPBACK, IGNORE_PRESSURE, &postgres.flag()],
    )
}

/// Runs a job of three tasks and returns its id.
fn run_job(server: &Server, name: &str, script: &str) -> String {
    let id = server
        .submit(&json!({"job": name, "command": ["sh", "-c", script], "array": 3, "retries": 0}));
    server.finished(&id);
    id
}

/// Waits until exactly these jobs are archived, each with its three tasks, and checks that no event is missing or repeated.
fn assert_archived(postgres: &Postgres, ids: &[String]) {
    postgres.wait_for(
        "SELECT id FROM prism.jobs WHERE archived ORDER BY id",
        &ids.join("\n"),
    );
    assert_eq!(
        postgres.query("SELECT count(exit_code) FROM prism.tasks"),
        (3 * ids.len()).to_string()
    );
    assert_eq!(
        postgres.query("SELECT count(*) = max(seq) - min(seq) + 1 FROM prism.events"),
        "t"
    );
    assert_eq!(postgres.query("SELECT * FROM prism.gaps"), "");
}

#[test]
fn each_job_is_written_once_after_both_sides_are_killed() {
    with_postgres(
        "each_job_is_written_once_after_both_sides_are_killed",
        |postgres| {
            let mut server = start_server(postgres);
            let mut ids = vec![run_job(&server, "before", "true")];
            assert_archived(postgres, &ids);

            // Stall the next transaction after it has advanced the position, and kill both sides there.
            postgres.query(
            "CREATE TABLE boot AS SELECT pg_postmaster_start_time() AS at; GRANT SELECT ON boot TO prism;
             CREATE FUNCTION stall() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                 PERFORM pg_sleep(600) FROM boot WHERE at = pg_postmaster_start_time(); RETURN NULL;
             END $$;
             CREATE TRIGGER stall AFTER INSERT ON prism.tasks EXECUTE FUNCTION stall()",
        );
            ids.push(run_job(&server, "interrupted", "true"));
            postgres.wait_for(
                "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'",
                "1",
            );
            ids.push(run_job(&server, "stalled", "true"));
            server.kill();
            postgres.kill();

            server.restart();
            ids.push(run_job(&server, "outage", "false"));
            ids.push(run_job(&server, "removed", "true"));
            server.ctl(&["job", "rm", "removed"]).expect(0);
            postgres.start();
            assert_archived(postgres, &ids);
            assert_eq!(
                postgres.query("SELECT name FROM prism.jobs WHERE removed_at IS NOT NULL"),
                "removed"
            );

            server
                .api()
                .post(&format!("/api/v1/jobs/{}/retry", ids[3]), &json!({}))
                .expect(200);
            postgres.wait_for("SELECT count(*) FROM prism.tasks WHERE attempts = 2", "3");
            assert_archived(postgres, &ids);
            assert!(!server.log().contains(PASSWORD));
        },
    );
}

#[test]
fn a_new_leader_continues_the_export() {
    with_postgres("a_new_leader_continues_the_export", |postgres| {
        let flag = postgres.flag();
        let flags = [cluster::LOOPBACK, IGNORE_PRESSURE, &flag];
        let mut first = start_server(postgres);
        let others = ["s2", "s3"].map(|name| cluster::joined(&first, name, &flags));
        until("three voters", || {
            (cluster::voters(&first) == 3).then_some(())
        });
        let mut ids = vec![run_job(&first, "before", "true")];
        assert_archived(postgres, &ids);

        postgres.kill();
        ids.push(run_job(&first, "outage", "true"));
        first.kill();
        postgres.start();
        assert_archived(postgres, &ids);
        ids.push(run_job(&others[0], "after", "true"));
        assert_archived(postgres, &ids);
    });
}

#[test]
fn jobs_that_left_memory_before_their_export_are_written() {
    with_postgres(
        "jobs_that_left_memory_before_their_export_are_written",
        |postgres| {
            let flags = [
                cluster::LOOPBACK,
                IGNORE_PRESSURE,
                "--cool-after=0s",
                &postgres.flag(),
            ];
            let server = cluster::bootstrap_server("s1", &flags);
            postgres.wait_for("SELECT name FROM prism.nodes", "s1");
            postgres.kill();
            let ids = ["kept", "removed"].map(|name| run_job(&server, name, "true"));
            until("both jobs to cool", || {
                let metrics = server.api().get("/metrics").text();
                metrics
                    .contains("prism_cold_records{kind=\"job\"} 2")
                    .then_some(())
            });
            server.ctl(&["job", "rm", "removed"]).expect(0);
            postgres.start();
            assert_archived(postgres, &ids);
            assert_eq!(
                postgres.query(
                    "SELECT name FROM prism.jobs WHERE removed_at IS NULL AND owner IS NOT NULL"
                ),
                "kept"
            );
        },
    );
}

#[test]
fn data_lost_during_an_outage_is_listed_as_gaps() {
    with_postgres("data_lost_during_an_outage_is_listed_as_gaps", |postgres| {
        let server = start_server(postgres);
        server
            .ctl(&["namespace", "create", "brief", "--keep", "1s"])
            .expect(0);
        postgres.wait_for("SELECT name FROM prism.nodes", "s1");
        postgres.kill();
        let lost =
            server.submit(&json!({"job": "lost", "namespace": "brief", "command": ["true"]}));
        until("retention to remove the job", || {
            (server.api().get(&format!("/api/v1/jobs/{lost}")).status == 404).then_some(())
        });
        // 9 MB of results push the job out of the store's retained revisions.
        let command = ["printf", r#"{"a": "%060000d"}\n"#, "0"];
        server.finished(&server.submit(&json!({"job": "large", "command": command, "array": 150})));

        postgres.start();
        postgres.wait_for(
            "SELECT name, state FROM prism.gaps JOIN prism.jobs USING (id)",
            "lost|COMPLETED",
        );
        postgres.wait_for(
            "SELECT DISTINCT kind FROM prism.gaps ORDER BY kind",
            "events\njob",
        );
        postgres.wait_for("SELECT count(result) FROM prism.tasks", "150");
        assert!(server.log().contains("prism.gaps"));
    });
}

#[test]
fn results_and_the_documented_queries_work() {
    with_postgres("results_and_the_documented_queries_work", |postgres| {
        let server = start_server(postgres);
        let file = server
            .place
            .write("web.yaml", "workload: web\ncommand: [sleep, '600']\n");
        server.ctl(&["workload", "apply", &file]).expect(0);
        let ids = [
            run_job(
                &server,
                "digits",
                r#"echo '{"n": 123456789012345678901234567890}'"#,
            ),
            run_job(&server, "escape", r#"printf '%s\n' '{"a":"\u0000"}'"#),
            run_job(&server, "binary", r#"printf "a\000');--" >&2; exit 3"#),
        ];
        assert_archived(postgres, &ids);
        let column = |sql: &str, job: usize| {
            postgres.query(&format!(
                "SELECT DISTINCT {sql} FROM prism.tasks WHERE job = '{}'",
                ids[job]
            ))
        };
        assert_eq!(column("result -> 'n'", 0), "123456789012345678901234567890");
        assert_eq!(column("result #>> '{}'", 1), r#"{"a":"\u0000"}"#);
        assert_eq!(column("exit_code, stderr_tail", 2), "3|a\u{fffd}');--");

        let manual = std::fs::read_to_string(TestEnv::repo("docs/how-to/history.md")).unwrap();
        let queries: Vec<&str> = manual
            .split("```")
            .filter_map(|block| block.strip_prefix("sql\n"))
            .collect();
        assert_eq!(queries.len(), 5);
        for (query, expected) in
            queries
                .into_iter()
                .zip(["|9|", "s1|", "|00:0", "default|digits|", "|web|audit."])
        {
            let rows = postgres.query(query);
            assert!(rows.contains(expected), "{query}{rows}");
        }
    });
}

#[test]
fn an_untrusted_certificate_is_refused() {
    with_postgres("an_untrusted_certificate_is_refused", |postgres| {
        let flag =
            format!("--history-url=postgres://prism:{PASSWORD}@127.0.0.1/postgres?sslmode=require");
        let server = Server::start_with(&[&flag, "--log-level=debug"]);
        until("a TLS error", || {
            server.log().contains("UnknownIssuer").then_some(())
        });
        assert_eq!(postgres.query("SELECT to_regnamespace('prism')"), "");
        assert!(!server.log().contains(PASSWORD));
    });
}

fn prism_connects(postgres: &Postgres, url: &str) -> bool {
    postgres.query("DROP SCHEMA IF EXISTS prism CASCADE");
    let flag = format!("--history-url={url}");
    let server = Server::start_with(&[&flag, "--log-level=debug"]);
    until("the schema or a TLS error", || {
        let connected = postgres.query("SELECT to_regnamespace('prism')") == "prism";
        (connected || server.log().contains("invalid peer certificate")).then_some(connected)
    })
}

#[test]
#[long]
fn certificates_are_verified_as_psql_does() {
    with_postgres("certificates_are_verified_as_psql_does", |postgres| {
        let (own, other) = (postgres.certificate(), postgres.unrelated_certificate());
        for (mode, host, root, connects) in [
            ("verify-ca", "127.0.0.1", &other, false),
            ("verify-full", "127.0.0.1", &other, false),
            ("verify-full", "db.test", &own, false),
            ("verify-ca", "db.test", &own, true),
            ("verify-full", "127.0.0.1", &own, true),
        ] {
            let url = format!(
                "postgres://prism:{PASSWORD}@{host}/postgres?hostaddr=127.0.0.1&sslmode={mode}&sslrootcert={root}"
            );
            assert_eq!(postgres.psql_connects(&url), connects, "psql {url}");
            assert_eq!(prism_connects(postgres, &url), connects, "prismd {url}");
        }
    });
}
