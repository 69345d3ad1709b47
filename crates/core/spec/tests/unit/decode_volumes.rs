//! Tests of the `decode::volumes` module.

use prism_spec::internals::place;
use prism_spec::parse_file;

fn seen(text: &str) -> Result<Vec<(String, String, bool)>, String> {
    let text = format!("job: a\ncommand: [x]\nvolumes: {text}\n");
    let document = parse_file("a.yaml", text.as_bytes()).map_err(|e| e.to_string())?;
    let job = document
        .resolve(Default::default())
        .map_err(|e| e.to_string())?;
    let volumes = job.spec.volumes.into_iter();
    Ok(volumes.map(|v| (v.path, v.at, v.read_only)).collect())
}

#[test]
fn each_way_to_write_one_is_read() {
    for (text, path, at, read_only) in [
        ("[data]", "data", "/work/data", false),
        ("['../big/data/']", "../big/data/", "/work/data", false),
        ("['~/data:/data:ro']", "~/data", "/data", true),
        ("['./a:b/c:rw']", "./a", "/work/b/c", false),
        ("[{path: a, at: b, read_only: true}]", "a", "/work/b", true),
        ("[{path: '/a:b', at: b}]", "/a:b", "/work/b", false),
    ] {
        let expected = vec![(path.to_owned(), at.to_owned(), read_only)];
        assert_eq!(seen(text), Ok(expected), "{text}");
    }
}

#[test]
fn places_that_hide_something_else_are_refused() {
    for at in "/ . .. /work /usr/lib /proc ../x ~/x a:b /etc /run/shm/a".split(' ') {
        assert!(place(at).is_err(), "{at}");
    }
    for at in ["/users", "/usr/src/app/out", "/etc/a.conf", "/run/secrets"] {
        assert!(place(at).is_ok(), "{at}");
    }
    let why = seen("[data, 'x:data/y']").unwrap_err();
    assert!(why.contains("overlap"), "{why}");
}
