//! Tests which arguments count as secrets, and how messages may spell them.

use super::{TypedSecrets, arguments};
use crate::output::text::quoted;

const TOKEN: &str = "pt_01k8z3v6m0000000000000000a_0123456789abcdef0123456789abcdef";

/// `+` in a command line stands for a space inside a word.
fn words(line: &str) -> Vec<String> {
    line.split(' ').map(|it| it.replace('+', " ")).collect()
}

fn hide(line: &str, message: &str) -> String {
    let secrets = TypedSecrets::new(arguments::secrets(&words(line)));
    secrets.hide(message).into_owned()
}

#[test]
fn a_quoted_argument_never_shows_its_secret() {
    for line in [
        "secret set db=@",
        "secret set db @",
        "secret set db:@",
        "secret set db+@",
        "secret db=@",
        "secrets add db @",
        "secert set db --value @",
        "--api http://h secret --local set db -- @",
        "secret set db --from-literal=x=@",
        "env set A=@",
        "env set shop a=@",
        "env set shop A @",
        "env unset shop A=@",
        "run --env a=@",
        "run --env=1A=@",
        "run -ea=@",
        "run --env A:@",
        "run --evn A=@",
        "run A=@ python x.py",
        "run -- env PGPASSWORD=@ psql",
        "deploy --secret db=@",
        "build --build-arg a=@",
        "login --password @",
        "context add lab --token=@",
        "oidc set --client-secret @",
        "--api https://ada:@%host ls",
        "--api ada:@%host ls",
        "deploy --git https://ada:@%git.example/a.git#main",
        "--etcd-endpoints=http://a:1,http://root:@%b:2",
    ] {
        for secret in [
            "hunter",
            "Zq7-hunter2",
            "hunter'2\"\\x",
            "hunter/2#x",
            "hünter2ß",
        ] {
            let line = line.replace('@', secret).replace('%', "@");
            for word in words(&line) {
                for message in [
                    format!("bad '{word}'"),
                    format!("bad {word:?}"),
                    format!("next: '{}'", quoted(&word)),
                ] {
                    let shown = hide(&line, &message);
                    assert!(!shown.contains("nter"), "{line}: {shown}");
                }
            }
        }
    }
}

#[test]
fn a_secret_is_recognised_inside_an_argument_and_in_other_spellings() {
    for (line, message, expected) in [
        (
            &*format!("get {TOKEN}"),
            TOKEN,
            "pt_01k8z3v6m0000000000000000a_<hidden>",
        ),
        (
            "--join pj1.AAAAAAAAAAAA.BBBBBBBBBBBB",
            "no host pj1.AAAAAAAAAAAA.BBBBBBBBBBBB",
            "no host <hidden>",
        ),
        (
            "--token-file Zq7hunter2",
            "cannot read Zq7hunter2",
            "cannot read <hidden>",
        ),
        (
            "run --env API_KEY Zq7hunter2",
            "cannot read Zq7hunter2",
            "cannot read <hidden>",
        ),
        (
            "webhook add a https://h/x?token=Zq7hunter2&a=b",
            "?token=Zq7hunter2&a=b",
            "?token=<hidden>&a=b",
        ),
        (
            "run -- curl+-H+'Authorization:+Bearer+Zq7hunter2'",
            "Bearer Zq7hunter2",
            "Bearer <hidden>",
        ),
        (
            "env set DB_URL=Hunter2",
            "try db-url-hunter2",
            "try db-url-<hidden>",
        ),
        (
            "secret set a 0123456789abcdefghij",
            "\"0123456789abcd…\"",
            "\"<hidden>…\"",
        ),
        ("secret set a two++words", "'two words'", "'<hidden>'"),
    ] {
        assert_eq!(hide(line, message), expected, "{line}");
    }
}

#[test]
fn other_text_stays_readable() {
    for (line, message) in [
        ("secret set db secret", "next: prismctl secret set db"),
        (
            "secret set db --file key.txt",
            "cannot read 'key.txt' for 'db'",
        ),
        ("run -- node -e print(1)", "run -- node -e 'print(1)'"),
        ("secret rm a b", "unexpected argument 'b'"),
        (
            "deploy -e DB_PASSWORD=postgres --with postgres",
            "waiting for postgres",
        ),
        (
            "run --env DATA=data/train.csv",
            "No such file: 'data/train.csv'",
        ),
        ("run --env N=100 --env MAX_TOKENS=4096", "N=100; 4096 tasks"),
        (
            "run --secret hf-token --key first-try",
            "no secret \"hf-token\"; --key first-try",
        ),
        (
            "run --constraint ZONE=eu-west -- make CC=clang",
            "ZONE=eu-west CC=clang",
        ),
        (
            "deploy --git ssh://git@host:22/a.git",
            "ssh://git@host:22/a.git",
        ),
        (
            "deploy --git https://host:8443/a@b",
            "https://host:8443/a@b",
        ),
        ("--token-file join.token", "cannot read join.token"),
    ] {
        assert_eq!(hide(line, message), message, "{line}");
    }
}

#[test]
fn text_that_only_starts_like_a_secret_stays_readable() {
    let message = "http://127.0.0.1:8008 is unreachable";
    let line = "run --env OLLAMA_AUTH=http://127.0.0.1:9000/login";
    assert_eq!(hide(line, message), message);
    let project = tempfile::tempdir().unwrap();
    let key = project.path().join("key.json");
    std::fs::write(&key, "").unwrap();
    let line = format!("run --env APPLICATION_CREDENTIALS={}", key.display());
    let message = format!("2 files in {}", project.path().display());
    assert_eq!(hide(&line, &message), message);
}
