//! Tests map jobs that read CSV and TSV files by column.

use std::collections::BTreeMap;

use prism_spec::{
    MapTable, SpecError, Submission, WireKind, looks_like_table, parse_file, parse_wire,
};
use prism_types::JobId;

fn submission(command: &str, table: &[u8]) -> Result<Submission, SpecError> {
    let text = format!("job: a\nmap: {{file: t.csv, columns: true}}\ncommand: {command}\n");
    let files = BTreeMap::from([("t.csv".to_owned(), (0o644, table.to_vec()))]);
    parse_file("a.yaml", text.as_bytes())?.resolve(files)
}

fn argv(command: &str, table: &str) -> Vec<String> {
    let spec = submission(command, table.as_bytes()).unwrap().spec;
    spec.command_of(0, JobId::default(), 1).unwrap().argv
}

#[test]
fn every_form_that_spreadsheets_save_gives_the_same_table() {
    let expected = MapTable::read(b"id,note\n007,\"a, b\"\n1e3,\n").unwrap();
    assert_eq!(
        Vec::from_iter(expected.rows.iter()),
        ["007,\"a, b\"", "1e3,"]
    );
    let utf16 = "\u{feff}id\tnote\r\n007\ta, b\r\n1e3\t\r\n".encode_utf16();
    let forms: [&[u8]; 10] = [
        b"id, note\n007,\"a, b\"\n1e3, \n",
        b"\xef\xbb\xbfid,note\r\n007,\"a, b\"\r\n1e3,\r\n,\r\n\r\n",
        b"id,note\r007,\"a, b\"\r1e3,",
        b"id;note\n007;a, b\n1e3;\n;\n",
        b"\"id\";\"note\"\n\"007\";\"a, b\"\n\"1e3\";\"\"\n",
        b"sep=|\r\nid|note\r\n007|a, b\r\n1e3|\r\n",
        b"\n id ,note,,\n007,\"a, b\",,\n,,,\n1e3,,,\n",
        b"id\tnote\n007\ta, b\n1e3\t\n",
        &Vec::from_iter(utf16.clone().flat_map(u16::to_le_bytes)),
        &Vec::from_iter(utf16.flat_map(u16::to_be_bytes)),
    ];
    for form in forms {
        assert_eq!(
            MapTable::read(form).as_ref(),
            Ok(&expected),
            "{}",
            form.escape_ascii()
        );
    }
}

#[test]
fn a_bad_file_is_refused_with_its_line() {
    let cases: [(&[u8], usize, &str); 11] = [
        (b"a, b\n1, \"2\"\n", 2, "space precedes"),
        (b"a,b,A\n1,2,3\n", 1, "columns 1 and 3"),
        (b"\na,,c\n1,2,3\n", 2, "column 2 has no name"),
        (b"a,\n1,2\n", 2, "column 2 has a value"),
        (b"a,b\r\n\"1\r\n1\",2\r\n\r\n3\r\n", 5, "found 1"),
        (b"sep=;\na;b\n1;2;3\n", 3, "found 3"),
        (b"a,b\n1,\"2\n3,4\n", 2, "quote"),
        (b"a\tb\n1\t\"2\" inches\n", 2, "quote"),
        (b"a,b\n1,2\ncaf\xe9,3\n", 3, "UTF-8"),
        (b"a\0,\0b\0\n\0", 1, "UTF-8"),
        (b"weight, kg;name\n1,5;x\n", 1, "sep="),
    ];
    for (bytes, line, part) in cases {
        let error = MapTable::read(bytes).unwrap_err();
        assert!(
            error.line == line && error.message.contains(part),
            "{error}"
        );
    }
}

#[test]
fn values_reach_placeholders_and_variables_unchanged() {
    let table = "Sample ID,index,note\n007, 1.10 ,\"two\r\n\"\"lines\"\" {index}\"\n";
    let sent = submission(
        "[x, '{Sample_ID}', '{index}', '{note}', '{{other}}']",
        table.as_bytes(),
    )
    .unwrap();
    let spec = parse_wire(WireKind::Job, sent.to_wire().to_string())
        .unwrap()
        .spec;
    assert_eq!(spec, sent.spec);
    let task = spec.command_of(0, JobId::default(), 1).unwrap();
    assert_eq!(
        task.argv,
        ["x", "007", " 1.10 ", "two\r\n\"lines\" {index}", "{other}"]
    );
    assert_eq!(task.env.get("PRISM_COLUMN_SAMPLE_ID"), Some("007"));
}

#[test]
fn a_shell_gets_each_value_as_one_word_of_text() {
    let table = "a,b\n'x' $(y),\n";
    let word = r"''\''x'\'' $(y)'";
    assert_eq!(argv("'run {a} {b}'", table)[2], format!("run {word} ''"));
    assert_eq!(argv("'{a}'", table)[2], word);
    assert_eq!(argv("'echo $(({a}))'", table)[2], "echo $((not a number))");
    assert_eq!(argv("'sh -c \"{a}\"'", "a\nx; y\n")[2], "sh -c \"'x; y'\"");
}

#[test]
fn an_unknown_column_is_refused_with_the_right_name() {
    for (used, hint) in [("{smaple}", "{sample}"), ("{Read 1}", "{Read_1}")] {
        let error = submission(&format!("[x, '{used}']"), b"sample,Read 1\na,b\n").unwrap_err();
        assert!(error.to_string().contains(hint), "{error}");
    }
}

#[test]
fn a_request_needs_a_value_for_each_column() {
    let body =
        r#"{"job": "a", "command": ["x"], "map": {"columns": ["a", "b"], "lines": ["1,2", "3"]}}"#;
    let error = parse_wire(WireKind::Job, body).unwrap_err();
    assert!(error.to_string().contains("lines[1]"), "{error}");
}

#[test]
fn only_a_list_with_a_header_looks_like_a_table() {
    let looks = |text: &str| looks_like_table(&text.lines().collect());
    assert!(looks("sample,reads\na,1\nb,2"));
    assert!(!looks("1,2\n3,4") && !looks("ada\ngrace") && !looks("cd /a; make\nls; pwd"));
}
