//! Recognises secrets among the words of a command line. The line may be invalid, so this cannot
//! use the parser.

use std::path::Path;

use prism_types::nearest;

use super::Pattern;

/// The last words of the variables and flags that hold credentials.
const CREDENTIAL_WORDS: &[&str] = &[
    "key",
    "apikey",
    "pass",
    "pw",
    "pwd",
    "auth",
    "credential",
    "credentials",
];
/// The same, for words that also count as a suffix, as in `PGPASSWORD`.
const CREDENTIAL_SUFFIXES: &[&str] = &["password", "passwd", "passphrase", "secret", "token"];
/// Flags that have such a name, but take the name of a secret, a file or an idempotency key.
const NAMING_FLAGS: &[&str] = &[
    "--secret",
    "--build-secret",
    "--key",
    "--schedule-key",
    "--tls-key",
    "--etcd-key",
    "--export-secrets",
];
/// Flags whose `NAME=VALUE` has a secret value, whatever the name.
const VARIABLE_FLAGS: &[&str] = &[
    "-e",
    "--env",
    "--build-arg",
    "--unset",
    "--secret",
    "--from-literal",
];
/// Flags whose value is not a positional argument. Only those before or in `secret` and `env` matter.
const VALUE_FLAGS: &[&str] = &[
    "--api",
    "--context",
    "--namespace",
    "--timeout",
    "-o",
    "--output",
    "--file",
    "--from-file",
    "--vault",
    "--pool",
    "--env-file",
    "--time-limit",
];
/// The starts of Prism's tokens and keys, and of well-known ones from other products.
const TOKEN_PREFIXES: &[&str] = &[
    "pt_",
    "ps_",
    "pj1.",
    "pb1.",
    "pk1.",
    "sk-",
    "sk_",
    "hf_",
    "ghp_",
    "gho_",
    "ghs_",
    "github_pat_",
    "glpat-",
    "xoxb-",
    "xoxp-",
    "hvs.",
    "AIza",
    "eyJ",
];
const TOKEN_MIN: usize = 24;

/// Masks a value after its label.
fn labelled(label: &str, value: &str) -> Pattern {
    Pattern {
        label: label.to_owned(),
        value: value.to_owned(),
        needs_quotes: false,
    }
}

/// Masks a value on its own.
fn bare(value: &str) -> Pattern {
    let is_word = value.len() < 12 && value.bytes().all(|it| it.is_ascii_lowercase());
    let is_number = value.len() < 8 && value.bytes().all(|it| it.is_ascii_digit());
    Pattern {
        needs_quotes: is_word || is_number || value.len() < 6,
        ..labelled("", value)
    }
}

/// Masks a credential everywhere. The path of a key file is none, and other paths start like it.
fn credential(label: &str, value: &str) -> Vec<Pattern> {
    match value.contains('/') && Path::new(value).exists() {
        true => vec![labelled(label, value)],
        false => vec![labelled(label, value), bare(value)],
    }
}

fn names_credential(name: &str) -> bool {
    let name = name.to_lowercase();
    let last = name.rsplit(['_', '-', '.']).next().unwrap_or_default();
    CREDENTIAL_WORDS.contains(&last) || CREDENTIAL_SUFFIXES.iter().any(|it| last.ends_with(it))
}

fn is_variable_name(word: &str) -> bool {
    let is_allowed = |it: u8| it.is_ascii_uppercase() || it.is_ascii_digit() || it == b'_';
    word.starts_with(|it: char| it.is_ascii_uppercase() || it == '_')
        && word.bytes().all(is_allowed)
}

/// Whether a word is more likely a password than a name or a path.
fn looks_random(word: &str) -> bool {
    word.len() >= 7
        && !word.starts_with('-')
        && !word.contains(['/', '.', '='])
        && word.contains(|it: char| !it.is_ascii_lowercase() && it != '-' && it != '_')
}

/// The value of a variable. Any can be a secret, but most are not, so it is masked only after its
/// name unless that name says more.
fn variable(word: &str) -> Vec<Pattern> {
    let Some(at) = word.find(['=', ':', ' ']) else {
        let is_name = is_variable_name(word) || std::env::var_os(word).is_some();
        return Vec::from_iter((!is_name).then(|| bare(word)));
    };
    let (label, value) = word.split_at(at + 1);
    match names_credential(&word[..at]) {
        true => credential(label, value),
        false if value.len() <= 3 || matches!(value, "true" | "false") => Vec::new(),
        false => vec![labelled(label, value)],
    }
}

/// The password of each URL. A long user name without a password is a token.
fn url_logins(text: &str) -> Vec<Pattern> {
    let login = |rest: &str| {
        let (login, _) = rest.split_whitespace().next()?.rsplit_once('@')?;
        let Some((user, password)) = login.split_once(':') else {
            return (login.len() >= 16 && !login.contains('/')).then(|| vec![bare(login)]);
        };
        let has_port = password
            .split_once('/')
            .is_some_and(|it| it.0.parse::<u16>().is_ok());
        if has_port || user.contains('/') {
            return None;
        }
        let mut patterns = credential(&format!("{user}:"), password);
        patterns.extend((user.len() >= TOKEN_MIN).then(|| bare(user)));
        Some(patterns)
    };
    text.split("://")
        .skip(1)
        .filter_map(login)
        .flatten()
        .collect()
}

/// The secrets that their form gives away, anywhere in an argument.
pub(super) fn embedded(text: &str) -> Vec<Pattern> {
    let mut found = url_logins(text);
    if text.contains("PRIVATE KEY-----") {
        found.extend(text.lines().filter(|it| !it.contains("-----")).map(bare));
    }
    let is_separator = |it: char| it.is_whitespace() || "?&;,'\"".contains(it);
    let mut previous = "";
    for piece in text.split(is_separator).filter(|it| !it.is_empty()) {
        match piece.split_once('=') {
            Some((name, value))
                if !name.starts_with('-') && names_credential(name) && !value.starts_with('$') =>
            {
                found.extend(credential(&format!("{name}="), value));
            }
            _ if previous == "Bearer" && !piece.starts_with('$') => found.push(bare(piece)),
            _ => {}
        }
        let is_token = |it: &&str| {
            it.len() >= TOKEN_MIN && TOKEN_PREFIXES.iter().any(|start| it.starts_with(start))
        };
        for token in piece.split(['=', ':', '@', '/']).filter(is_token) {
            // The ID in an access token is public, and names the token in messages.
            let secret = token.strip_prefix("pt_").and_then(|it| it.split_once('_'));
            found.push(bare(secret.map_or(token, |it| it.1)));
        }
        previous = piece;
    }
    found
}

fn flag_value(flag: &str, value: &str) -> Vec<Pattern> {
    match flag {
        "--secret" | "--unset" if !value.contains('=') => Vec::new(),
        _ if VARIABLE_FLAGS.contains(&flag) => variable(value),
        "--api" | "--git" | "--join" if !value.contains("://") => {
            url_logins(&format!("://{value}"))
        }
        _ if !flag.starts_with("--") || NAMING_FLAGS.contains(&flag) || value.starts_with('-') => {
            Vec::new()
        }
        _ if names_credential(flag) => credential(&format!("{flag}="), value),
        // The secret itself, where its file was expected.
        _ if flag.strip_suffix("-file").is_some_and(names_credential) && looks_random(value) => {
            vec![bare(value)]
        }
        _ => Vec::new(),
    }
}

/// The values in `secret set NAME VALUE`, `env set APP NAME VALUE` and their misspellings.
fn misplaced_values(positionals: &[&str]) -> Vec<Pattern> {
    let Some((noun, rest)) = positionals.split_first() else {
        return Vec::new();
    };
    let takes_no_value = rest
        .first()
        .is_some_and(|it| matches!(*it, "ls" | "rm" | "unset"));
    let (noun, mut found) = (nearest(noun, ["secret", "env"]), Vec::new());
    for (index, word) in rest.iter().enumerate() {
        let is_extra = index >= 2 && !takes_no_value;
        match (noun, word.find(['=', ':', ' '])) {
            (Some("secret"), _) if is_extra => found.push(bare(word)),
            (Some("secret"), Some(at)) => found.extend(credential(&word[..=at], &word[at + 1..])),
            (Some("env"), at) if is_extra || at.is_some() => found.extend(variable(word)),
            _ => {}
        }
    }
    found
}

/// Finds the secrets in the arguments of a program.
pub(super) fn secrets(words: &[String]) -> Vec<Pattern> {
    let (mut found, mut positionals, mut is_command) = (Vec::new(), Vec::new(), false);
    for (index, word) in words.iter().enumerate() {
        let before = |distance| {
            index
                .checked_sub(distance)
                .map_or("", |it| words[it].as_str())
        };
        found.extend(embedded(word));
        // In the user's command, `-e` means something else, as in `node -e CODE`.
        if !is_command || before(1) != "-e" {
            found.extend(flag_value(before(1), word));
        }
        match word.split_once('=') {
            Some(_) if !is_command && word.starts_with("-e") && !word.starts_with("-e=") => {
                found.extend([word, &word[2..]].into_iter().flat_map(variable));
            }
            Some((flag, value)) if word.starts_with('-') => found.extend(flag_value(flag, value)),
            Some((name, _)) if names_credential(name) && !name.contains(' ') => {
                found.extend(variable(word))
            }
            // A variable in the style of a shell, or after a misspelled flag.
            Some((name, _))
                if is_variable_name(name) && !is_command && !is_public_pair(before(1)) =>
            {
                found.extend(variable(word));
            }
            _ => {}
        }
        // `--env PASSWORD hunter2`
        let name = before(1).trim_end_matches('=');
        if VARIABLE_FLAGS.contains(&before(2)) && names_credential(name) && looks_random(word) {
            found.push(bare(word));
        }
        is_command |= word == "--";
        if (is_command || !word.starts_with('-'))
            && word != "--"
            && !VALUE_FLAGS.contains(&before(1))
        {
            positionals.push(word.as_str());
        }
    }
    found.extend(misplaced_values(&positionals));
    found
}

fn is_public_pair(flag: &str) -> bool {
    matches!(flag, "-l" | "--label" | "--labels" | "--constraint")
}
