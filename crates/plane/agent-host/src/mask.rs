//! Replaces secrets with one asterisk per byte in the values that get recorded. Names are left
//! alone because they identify things, and a step's input and command because only a digest and
//! a preview are kept.

use std::sync::OnceLock;

use bytes::Bytes;
use memchr::memmem::Finder;
use prism_api::agent::preview::{self, SecretFragments};
use prism_api::agent::{Action, AgentCall, FinishBody, Json};

/// Finds and masks secrets, in agents' calls and in programs' output.
#[derive(Default)]
pub struct SecretMask(Vec<Finder<'static>>, OnceLock<SecretFragments>);

prism_types::opaque_debug!(SecretMask);

impl SecretMask {
    /// A mask for these byte strings.
    pub fn new(patterns: Vec<Vec<u8>>) -> Self {
        let patterns = patterns.iter().filter(|pattern| !pattern.is_empty());
        Self(
            patterns
                .map(|pattern| Finder::new(pattern).into_owned())
                .collect(),
            OnceLock::new(),
        )
    }

    /// The byte strings that are masked.
    pub fn patterns(&self) -> Vec<Vec<u8>> {
        Vec::from_iter(self.0.iter().map(|secret| secret.needle().to_vec()))
    }

    /// Gives a `step` call the preview to record.
    pub fn set_preview(&self, call: &mut AgentCall) {
        if let AgentCall::Step(step) = call {
            let fragments = self
                .1
                .get_or_init(|| SecretFragments::new(&self.patterns()));
            step.preview = Some(preview::of_step(step, fragments));
        }
    }

    /// The length of the longest secret, or 0 without secrets.
    pub fn longest(&self) -> usize {
        self.0
            .iter()
            .map(|secret| secret.needle().len())
            .max()
            .unwrap_or(0)
    }

    /// Masks the secrets that start before `end`, and returns whether there were any.
    pub fn bytes(&self, data: &mut [u8], end: usize) -> bool {
        let mut found = Vec::new();
        for secret in &self.0 {
            let starts = secret.find_iter(data).take_while(|&at| at < end);
            found.extend(starts.map(|at| at..at + secret.needle().len()));
        }
        for range in &found {
            data[range.clone()].fill(b'*');
        }
        !found.is_empty()
    }

    /// Returns the length of `data` without an end that further bytes could turn into a secret.
    pub fn safe_length(&self, data: &[u8]) -> usize {
        let begins_secret = |end: &[u8]| {
            let mut secrets = self.0.iter().map(Finder::needle);
            secrets.any(|secret| secret.len() > end.len() && secret.starts_with(end))
        };
        let mut starts = data.len().saturating_sub(self.longest())..data.len();
        starts
            .find(|&at| begins_secret(&data[at..]))
            .unwrap_or(data.len())
    }

    /// Masks `data` and then returns its last `max` bytes as text.
    pub fn tail(&self, mut data: Vec<u8>, max: usize) -> String {
        self.bytes(&mut data, usize::MAX);
        String::from_utf8_lossy(&data[data.len().saturating_sub(max)..]).into_owned()
    }

    /// Masks text in place.
    pub fn text(&self, text: &mut String) {
        *text = self.tail(std::mem::take(text).into_bytes(), usize::MAX);
    }

    /// Masks strings and keys after decoding their escapes. Returns whether the value changed.
    fn json(&self, json: &mut Json) -> bool {
        let (text, mut masked) = (json.as_str(), String::new());
        let (mut opening, mut copied) = (None, 0);
        let mut bytes = text.bytes().enumerate();
        while let Some((at, byte)) = bytes.next() {
            match (byte, opening) {
                (b'\\', _) => _ = bytes.next(),
                (b'"', None) => opening = Some(at),
                (b'"', Some(start)) => {
                    opening = None;
                    if let Some(literal) = self.string_literal(&text[start..=at]) {
                        masked.extend([&text[copied..start], literal.as_str()]);
                        copied = at + 1;
                    }
                }
                _ => {}
            }
        }
        if copied > 0 {
            *json = Json::new(masked + &text[copied..]).expect("only strings were replaced");
        }
        copied > 0
    }

    fn string_literal(&self, literal: &str) -> Option<Json> {
        // Unlike `String`, `Bytes` accepts lone surrogates.
        let mut decoded = Vec::from(serde_json::from_str::<Bytes>(literal).ok()?);
        let changed = self.bytes(&mut decoded, usize::MAX);
        changed.then(|| Json::of(&String::from_utf8_lossy(&decoded)))
    }

    /// Masks a call. Returns the result of a `finish` call if masking changed it.
    pub fn call(&self, call: &mut AgentCall) -> Option<Json> {
        if self.0.is_empty() {
            return None;
        }
        match call {
            AgentCall::Finish(finish) => return self.finish(finish),
            AgentCall::Step(step) => self.action(step.action.as_mut()?),
            AgentCall::Stash(stash) => _ = self.json(&mut stash.state),
            AgentCall::Complete(complete) => _ = self.json(complete.result.as_mut()?),
            AgentCall::Fail(fail) => self.text(&mut fail.message),
            AgentCall::Query(query) => {
                let reply = query.reply.as_mut()?;
                reply.error.iter_mut().for_each(|error| self.text(error));
                self.json(reply.result.as_mut()?);
            }
            AgentCall::Start(_)
            | AgentCall::Wait(_)
            | AgentCall::CancelSteps(_)
            | AgentCall::Checkpoint
            | AgentCall::Stream(_) => {}
        }
        None
    }

    fn finish(&self, finish: &mut FinishBody) -> Option<Json> {
        if let Some(error) = &mut finish.error {
            self.text(&mut error.message);
            if let Some(kind) = &mut error.kind {
                self.text(kind);
            }
        }
        let values = finish
            .set
            .iter_mut()
            .flatten()
            .filter_map(|set| set.value.as_mut());
        let bodies = finish.send.iter_mut().flatten().map(|send| &mut send.body);
        for json in values.chain(bodies) {
            self.json(json);
        }
        let result = finish.result.as_mut()?;
        self.json(result).then(|| result.clone())
    }

    fn action(&self, action: &mut Action) {
        let value = match action {
            Action::Job(spec) | Action::Sweep(spec) => Some(spec),
            Action::Send(send) => Some(&mut send.body),
            Action::Publish(publish) => Some(&mut publish.body),
            Action::Call(call) => Some(&mut call.body),
            Action::Set(set) => set.value.as_mut(),
            Action::Reply(reply) => {
                reply.error.iter_mut().for_each(|error| self.text(error));
                reply.result.as_mut()
            }
            Action::Approval(approval) => {
                self.text(&mut approval.prompt);
                approval.details.as_mut()
            }
            Action::Spawn(spawn) => {
                spawn
                    .command
                    .iter_mut()
                    .flatten()
                    .for_each(|word| self.text(word));
                spawn.input.as_mut()
            }
            Action::Sleep(_)
            | Action::Command(_)
            | Action::Subscribe(_)
            | Action::Unsubscribe(_)
            | Action::Receive(_)
            | Action::Join(_)
            | Action::Cancel(_)
            | Action::Timer(_)
            | Action::Get(_)
            | Action::Watch(_) => None,
        };
        if let Some(value) = value {
            self.json(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mask() -> SecretMask {
        SecretMask::new(vec![b"top/key".to_vec()])
    }

    #[test]
    fn json_is_masked_by_its_decoded_strings() {
        for (before, after) in [
            (r#"{"top/key":"\"top\/key"}"#, r#"{"*******":"\"*******"}"#),
            (r#"["\u0074op/key",1e999]"#, r#"["*******",1e999]"#),
            (r#""\top/key""#, r#""\top/key""#),
        ] {
            let mut json: Json = before.parse().unwrap();
            assert_eq!(mask().json(&mut json), before != after);
            assert_eq!(json.as_str(), after);
        }
    }

    #[test]
    fn a_lone_surrogate_does_not_prevent_masking() {
        let mut json: Json = r#""\udc80 top/key""#.parse().unwrap();
        mask().json(&mut json);
        assert!(json.as_str().contains(" *******"));
    }

    #[test]
    fn truncation_leaves_no_part_of_a_secret() {
        assert_eq!(mask().tail(b"top/key!".to_vec(), 4), "***!");
    }

    #[test]
    fn recorded_fields_are_masked() {
        for (name, body) in [
            ("finish", r#"{"name":"a","error":{"message":$}}"#),
            (
                "finish",
                r#"{"name":"a","result":$,"set":[{"key":"k","value":$}]}"#,
            ),
            (
                "finish",
                r#"{"name":"a","result":1,"send":[{"to":"b","body":$}]}"#,
            ),
            (
                "step",
                r#"{"name":"a","approval":{"prompt":$,"details":$}}"#,
            ),
            (
                "step",
                r#"{"name":"a","spawn":{"name":"b","command":[$],"input":$}}"#,
            ),
            ("query", r#"{"reply":{"call":"c","result":$}}"#),
            ("query", r#"{"reply":{"call":"c","error":$}}"#),
            ("stash", r#"{"number":1,"state":$}"#),
            ("complete", r#"{"result":$}"#),
            ("fail", r#"{"message":$}"#),
        ] {
            let with =
                |value: &str| AgentCall::parse(name, body.replace('$', value).as_bytes()).unwrap();
            let mut call = with(r#""top/key""#);
            mask().call(&mut call);
            assert_eq!(call, with(r#""*******""#));
        }
    }
}
