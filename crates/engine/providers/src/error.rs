//! How a provider call fails.

/// Longer messages are cut, because they are stored in the cluster's state.
const MESSAGE_MAX_CHARS: usize = 600;

/// A failed call, with the provider's own message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProviderError {
    /// The call certainly changed nothing: wrong credentials, an exhausted quota, no capacity.
    #[error("{0}")]
    Refused(String),
    /// The call may have taken effect: a timeout, or a lost or unreadable response.
    #[error("{0}")]
    Unknown(String),
}

/// The result of a provider call.
pub type ProviderResult<T> = Result<T, ProviderError>;

impl ProviderError {
    /// Replaces each of `secrets` in the message and shortens it to one line.
    #[must_use]
    pub fn sanitised(mut self, secrets: &[&str]) -> Self {
        let (Self::Refused(message) | Self::Unknown(message)) = &mut self;
        for secret in secrets.iter().map(|secret| secret.trim()) {
            if !secret.is_empty() {
                *message = message.replace(secret, "[redacted]");
            }
        }
        let words = message
            .split(|c: char| c.is_whitespace() || c.is_control())
            .filter(|word| !word.is_empty());
        let line: Vec<char> = Vec::from_iter(words).join(" ").chars().collect();
        // Programs print their conclusion first or last.
        let half = MESSAGE_MAX_CHARS / 2;
        *message = match line.len() > MESSAGE_MAX_CHARS {
            true => [&line[..half], &[' ', '…', ' '], &line[line.len() - half..]].concat(),
            false => line,
        }
        .into_iter()
        .collect();
        self
    }
}
