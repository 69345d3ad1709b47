//! Tests of the `decode::volumes` module.

use prism_spec::internals::normalize_mount_path;
use prism_spec::parse_file;

fn decode_volumes(text: &str) -> Result<Vec<(String, String, bool)>, String> {
    let text = format!("job: a\ncommand: [x]\nvolumes: {text}\n");
    let document = parse_file("a.yaml", text.as_bytes()).map_err(|e| e.to_string())?;
    let job = document
        .resolve(Default::default())
        .map_err(|e| e.to_string())?;
    let volumes = job.spec.volumes.into_iter();
    Ok(volumes.map(|v| (v.path, v.at, v.read_only)).collect())
}

#[test]
fn decodes_every_volume_syntax() {
    for (text, path, at, read_only) in [
        ("[data]", "data", "/work/data", false),
        ("['../big/data/']", "../big/data/", "/work/data", false),
        ("['~/data:/data:ro']", "~/data", "/data", true),
        ("['./a:b/c:rw']", "./a", "/work/b/c", false),
        ("[{path: a, at: b, read_only: true}]", "a", "/work/b", true),
        ("[{path: '/a:b', at: b}]", "/a:b", "/work/b", false),
    ] {
        let expected = vec![(path.to_owned(), at.to_owned(), read_only)];
        assert_eq!(decode_volumes(text), Ok(expected), "{text}");
    }
}

#[test]
fn rejects_reserved_and_overlapping_mount_paths() {
    for at in "/ . .. /work /usr/lib /proc ../x ~/x a:b /etc /run/shm/a".split(' ') {
        assert!(normalize_mount_path(at).is_err(), "{at}");
    }
    for at in ["/users", "/usr/src/app/out", "/etc/a.conf", "/run/secrets"] {
        assert!(normalize_mount_path(at).is_ok(), "{at}");
    }
    let error = decode_volumes("[data, 'x:data/y']").unwrap_err();
    assert!(error.contains("overlap"), "{error}");
}
