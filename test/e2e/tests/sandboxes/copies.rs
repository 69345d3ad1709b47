//! Tests that file copies either complete or report an error.

use prism_test_kit::{long, quick};

use super::{ISOLATION, with_box};

#[test]
#[long]
fn a_directory_survives_a_round_trip() {
    with_box(
        r#"
mkdir -p tree/empty tree/many tree/locked; echo a > tree/$'caf\xe9'; echo b > tree/locked/$(printf 'n%.0s' {1..200})
ln -s ./nowhere/ tree/link; head -c 30000000 /dev/urandom > tree/large; ln tree/large tree/twin; chmod 751 tree/large
(cd tree/many; seq 10500 | xargs touch); touch -d 2001-02-03 tree/large tree/empty; chmod 700 tree/locked
list() { (cd "$1"; find . -printf '%p %y %m %n %l %Ts\n' | sort; md5sum large) | md5sum; }
sb cp tree box:; sb cp box:tree back
same "$(list back)" "$(list tree)"
"#,
    );
}

#[test]
#[long]
fn sources_and_targets_use_scp_syntax() {
    with_box(
        r#"
mkdir d; touch a.txt b.txt d/c '[id].js'
sb cp a.txt b.txt box:~/new/; sb cp d/. '[id].js' box:; sb cp 'box:~/new/*.txt' box:c got; sb cp 'box:[id].js' page.js
same "$(ls got | xargs)" 'a.txt b.txt c'; test -f page.js
fails 'no such file' sb cp 'box:*.png' .
inside 'echo one > c'; { sb cp box:c -; echo two; } > both; same "$(xargs < both)" 'one two'
"#,
    );
}

#[test]
#[long]
fn a_file_replaced_during_a_copy_is_read_consistently() {
    with_box(
        r#"
inside 'for v in a b; do head -c 9000000 /dev/zero | tr "\0" $v > $v; done; ln b model'
sb exec -d box -- sh -c 'for n in $(seq 3000); do for v in a b; do ln $v next; mv next model; sleep 0.01; done; done'
for _ in 1 2 3; do
    sb cp box:model got; same "$(tr -s ab < got | wc -c) $(wc -c < got)" '1 9000000'
    same "$(sb cp box:model - | tr -s ab | wc -c)" 1
done
"#,
    );
}

#[test]
#[long]
fn a_copy_fails_on_concurrent_overwrites_but_not_appends() {
    with_box(
        r#"
inside 'head -c 60000000 /dev/zero > f'
meanwhile() { sb cp box:f - | { head -c 1 > /dev/null; inside "$1"; cat > /dev/null; }; }
meanwhile 'echo more >> f'
fails 'changed while it was being read' meanwhile 'echo other 1<> f'
cat > count.py <<'END'
import mmap, time
with open('f', 'r+b') as f, mmap.mmap(f.fileno(), 0) as m:
    for n in range(10**5):
        m[0:4] = m[-4:] = n.to_bytes(4, 'big'); open('begun', 'w').close(); time.sleep(0.001)
END
sb cp count.py box:; sb exec -d box -- python3 count.py; inside 'until test -e begun; do sleep 0.1; done'
fails 'changed while it was being read' meanwhile 'rm begun; until test -e begun; do sleep 0.1; done'
"#,
    );
}

#[test]
#[long]
fn a_copy_never_follows_sandbox_symlinks_on_the_host() {
    with_box(
        r#"
mkdir outside; echo secret > outside/key; inside "mkdir d; ln -s $PWD/outside d/way"
sb cp box:d .; fails 'no such file' sb cp box:d/way/key .
inside 'rm d/way; mkdir d/way; echo other > d/way/key'
sb cp box:d .; same "$(cat outside/key d/way/key | xargs)" 'secret other'
"#,
    );
}

#[test]
#[quick]
fn archives_transfer_over_http_and_changes_are_audited() {
    let server = with_box(
        "mkdir d; echo one > d/f; sb cp d box:; sb snapshot box --name s; sb snapshot --rm s",
    );
    let (api, url) = (server.api(), "/api/v1/sandboxes/box/archive?path=");
    let archive = api.get(&format!("{url}d")).expect(200).body;
    api.send("PUT", &format!("{url}whole"), &[], &archive)
        .expect(200);
    api.send("PUT", &format!("{url}cut"), &[], &archive[..1026])
        .expect(400);
    server.place.write("d.tar", archive);
    server.bash(r#"same "$(tar -xOf d.tar d/f) $(inside 'cat whole/d/f; ls -A cut/d')" 'one one'"#);
    let events = api.get("/api/v1/events?limit=1000").expect(200).text();
    for action in ["archive_put", "channel_open", "snapshot_delete"] {
        assert!(events.contains(action), "{action}: {events}");
    }
}

#[test]
#[long]
fn a_name_conflict_is_reported_and_the_rest_is_copied() {
    with_box(
        r#"mkdir -p p/z; echo file > p/data; echo in > p/z/in; inside 'mkdir -p p/data p/z; touch p/data/x; echo out > p/z/out'
fails p/data sb cp box:p .; fails p/data sb cp p box:
same "$(cat p/z/out) $(inside 'cat p/z/in')" 'out in'"#,
    );
}

#[test]
#[long]
fn intermediate_dirs_inherit_the_owner_of_their_parent() {
    with_box(
        r#"inside 'mkdir home; chown 900 home || true'; touch f; sb cp f box:home/.config/app/
same "$(inside 'find home -printf "%U\\n" | sort -u | wc -l')" 1"#,
    );
}

#[test]
#[long]
fn rapid_copies_invalidate_mtime_based_caches() {
    with_box(
        r#"
for n in 1 2 3 4 5 6; do
    # Files' times go in ticks: an edit in the tick of the build is not newer anywhere.
    touch tick; until [ edited.py -nt tick ]; do echo "print($n)" > edited.py; done
    sb cp edited.py box:
    same "$(inside '[ ! -e built ] || [ edited.py -nt built ]; python3 -c "import edited"; touch built')" $n
done
"#,
    );
}

#[test]
#[long]
fn an_explicit_symlink_destination_is_followed() {
    with_box(
        r#"
echo old > real; ln -s real link; inside 'echo new > made'
sb cp box:made link; test -L link; same "$(cat real)" new
"#,
    );
}

#[test]
#[long]
fn a_missing_source_is_reported_and_the_rest_is_copied() {
    with_box(
        r#"
inside 'touch a.csv b.png'
fails '*.pdf' sb cp 'box:*.{csv,pdf,png}' got/; same "$(ls got | xargs)" 'a.csv b.png'
"#,
    );
}

#[test]
#[long]
fn failed_uploads_are_reported_and_the_rest_is_copied() {
    with_box(
        r#"
sb create --name small --disk 10Mi; mkdir p; head -c 20000000 /dev/urandom > p/large; touch p/z run-10:30.log
fails absent sb cp run-10:30.log absent small:; fails 'p/large' sb cp p small:
same "$(sb exec small -- find . -type f | sort | xargs)" './p/z ./run-10:30.log'
"#,
    );
}

#[test]
#[long]
fn rapid_http_writes_invalidate_mtime_based_caches() {
    let server = with_box("");
    for n in 1..=4 {
        let path = "/api/v1/sandboxes/box/files?path=~/edited.py";
        server
            .api()
            .send("PUT", path, &[], format!("print({n})").as_bytes())
            .expect(200);
        server.bash(&format!(
            r#"same "$(inside 'cd; python3 -c "import edited"')" {n}"#
        ));
    }
}

#[test]
#[long]
fn uploads_and_hard_links_respect_the_disk_limit() {
    let server = with_box(
        r#"sb create --name small --disk 20Mi
mkdir -p p; head -c 25M /dev/urandom > p/a; ln p/a p/b; echo last > p/z
fails 'not enough space' sb cp p small:; same "$(sb exec small -- ls p)" z"#,
    );
    let put = |name: &str, mib: usize| {
        let path = format!("/api/v1/sandboxes/small/files?path={name}");
        server.api().send("PUT", &path, &[], &vec![1; mib << 20])
    };
    put("one", 12).expect(200);
    assert!(
        put("two", 12)
            .expect(400)
            .text()
            .contains("not enough space")
    );
    put("one", 13).expect(200);
}

#[test]
#[long]
fn a_second_copy_updates_a_read_only_directory() {
    with_box(
        r#"inside 'mkdir -p out/mod; echo 1 > out/mod/f; chmod 555 out/mod'; sb cp box:out .
inside 'echo 22 > out/mod/f'; sb cp box:out .
same "$(cat out/mod/f) $(stat -c %a out/mod)" '22 555'; chmod u+w out/mod"#,
    );
}

/// The pause exceeds the server's usual timeout for stalled readers.
#[test]
#[long]
fn a_paused_reader_receives_the_whole_file() {
    with_box(
        r#"inside 'head -c 60000000 /dev/zero > f'
same "$(sb cp box:f - | { sleep 63; wc -c; })" 60000000"#,
    );
}

#[test]
#[long]
fn a_second_copy_updates_directory_modes() {
    with_box(
        r#"
mkdir -p p/own; sb cp p box:; chmod 700 p p/own; sb cp p box:; sb cp p/. box:/srv
same "$(inside 'stat -c %a p p/own /srv' | xargs)" '700 700 755'
"#,
    );
}

#[test]
#[long]
fn subsecond_mtimes_are_preserved() {
    with_box(
        r#"
mkdir p; touch -d @1700000000.25 p/built; touch -d @1700000000.75 p/source
for copy in first second; do
    sb cp p box:; sb cp box:p/. back/
    same "$(stat -c %.2Y back/built back/source | xargs)" '1700000000.25 1700000000.75'
done
"#,
    );
}

#[test]
#[long]
fn a_bumped_mtime_survives_the_next_copy() {
    with_box(
        r#"
version() { echo "v = $1" > m.py; touch -d @1700000000.$1 m.py; sb cp m.py box:; }
version 1; inside 'python3 -c "import m"'; version 2; version 2
same "$(inside 'python3 -c "import m; print(m.v)"')" 2
"#,
    );
}

#[test]
#[long]
fn every_skipped_path_is_listed_or_counted() {
    with_box(
        r#"mkdir p; touch p/{a,b}; inside 'mkdir -p p/{a,b} p/many{1..300}'
fails p/a: sb cp p box:; fails p/b: sb cp p box:
touch p/many{1..300}; fails ' more; all other files' sb cp p box:"#,
    );
}

#[test]
#[long]
fn a_single_directory_becomes_a_missing_destination() {
    with_box(
        r#"
mkdir d e; touch d/f
sb cp d box:new/; inside 'test -f new/f; test ! -e new/d'
sb cp box:new back/; same "$(ls back)" f
sb cp d box:new/; sb cp box:new back/; test -f back/new/d/f
sb cp d e box:both/; sb cp 'box:both/*' two/; same "$(ls two | xargs)" 'd e'
sb cp box:new/f one/; test -f one/f
"#,
    );
}

#[test]
#[long]
fn volume_flags_mount_host_directories() {
    ISOLATION
        .start_server(&["--allow-plain"])
        .bash(&ISOLATION.script(
            r#"
mkdir data out old; echo 1 > data/f
echo '{sandbox: box, volumes: [old, "old:/data"]}' > box.yaml
sb create box.yaml --volume data:/data:ro --volume out
inside 'test -d old; cp /data/f out/; ! touch /data/g'; cmp data/f out/f
ends 2 sb create --volume missing; fails --volume sb create --volume data:/proc
"#,
        ));
}
