//! The methods that a type learns from its agents.

use prism_types::named;

use super::*;

fn schemas(method: &str) -> Payload {
    Payload::Inline(format!(r#"{{"{method}":{{}}}}"#).into())
}

impl World {
    /// Starts an agent whose program declares one method.
    fn declare(&mut self, key: &str, method: &str) {
        let (id, methods) = (self.wake(key), Some(schemas(method)));
        self.call(id, P::Start { methods });
        self.call(id, P::ShareMethods);
    }
}

#[test]
fn a_version_keeps_its_first_declaration() {
    let mut w = deployed();
    assert_eq!(w.chat().methods(), None);
    w.declare("alice", "add");
    w.declare("bob", "other");
    assert_eq!(w.chat().methods(), Some(&schemas("add")));
    w.table = AgentTable::load(w.store.values().map(|bytes| named::decode(bytes).unwrap()));
    assert_eq!(w.chat().methods(), Some(&schemas("add")));
}

#[test]
fn the_methods_of_the_spec_override_declared_ones() {
    let mut w = deployed();
    w.settle(deploy_with("v2", |new| {
        new.template.methods = Some(schemas("spec"));
    }));
    w.declare("alice", "add");
    assert_eq!(w.chat().methods(), Some(&schemas("spec")));
}

#[test]
fn a_new_version_shows_the_earlier_methods_until_it_starts() {
    let mut w = deployed();
    w.declare("alice", "old");
    w.settle(deploy("v2"));
    assert_eq!(w.chat().methods(), Some(&schemas("old")));
    w.declare("bob", "new");
    assert_eq!(w.chat().methods(), Some(&schemas("new")));
}

#[test]
fn a_working_version_without_methods_shows_none() {
    let mut w = deployed();
    w.declare("alice", "old");
    w.settle(deploy("v2"));
    w.sleeper("bob");
    assert_eq!(w.chat().methods(), None);
}

#[test]
fn a_new_version_of_the_same_program_inherits_its_methods() {
    let mut w = deployed();
    w.declare("alice", "add");
    w.settle(deploy_with("v1", |new| new.template.grace = Millis(1)));
    assert_eq!(w.chat().serving().number, 2);
    assert_eq!(w.chat().serving().methods(), Some(&schemas("add")));
}

/// These bytes are part of data format 5.
#[test]
fn declared_methods_keep_their_stored_form() {
    const FIELD: &[u8] = b"\xa8declared\x81\xa1i\xaa{\"add\":{}}";
    let mut w = deployed();
    w.declare("alice", "add");
    let mut records = w.store.values();
    assert!(records.any(|bytes| bytes.windows(FIELD.len()).any(|it| it == FIELD)));
}
