//! Mutates the bits, numbers, words, lines, nesting and sections of an input.

use crate::rng::Rng;

/// Maximum input size, in bytes.
pub(crate) const INPUT_MAX: usize = 64 << 10;

/// Tokens that are significant to at least one parser.
const DICTIONARY: &[&str] = &[
    "\0",
    "\u{feff}",
    "\r\n",
    "\r",
    "\t",
    "\u{1b}[31m",
    "\u{202e}",
    "\u{fffd}",
    "\u{10ffff}",
    "---\n",
    "...\n",
    "&a ",
    "*a",
    "!!binary ",
    "!!map ",
    "<<: ",
    "? ",
    "- ",
    "[",
    "]",
    "{",
    "}",
    "\"",
    "'",
    "|\n",
    ">-\n",
    "%YAML 1.1\n",
    "# ",
    "\\u0000",
    "\\ud800",
    "\\x",
    "null",
    "true",
    "~",
    ".nan",
    ".inf",
    "-.inf",
    "NaN",
    "Infinity",
    "1e400",
    "-0",
    "0x7fffffffffffffff",
    "9223372036854775808",
    "18446744073709551616",
    "-9223372036854775809",
    "340282366920938463463374607431768211456",
    "0.1e-999",
    "1_000",
    "08",
    "+1",
    "Ki",
    "Gi",
    "99999999999Ei",
    "-5Mi",
    "500m",
    "0.0005",
    "1h30m",
    "9999999999d",
    "1ns",
    "../",
    "/",
    "..",
    "%2e%2e%2f",
    "%00",
    "%zz",
    "%",
    "+",
    "&",
    "=",
    ";",
    "job: ",
    "sweep: ",
    "command: ",
    "array: ",
    "map: ",
    "files: ",
    "space: ",
    "choice",
    "log_uniform",
    "{index}",
    "{{item}}",
    "${x}",
    "PAX",
    "GNU.sparse.major=1\n",
    "path=../x\n",
    "size=99999999999\n",
    "sha256:",
    "application/vnd.oci.image.index.v1+json",
    "Bearer ",
    "pt_",
    "[contexts.",
    "current = ",
];

/// Picks an input from the corpus and applies one to four mutations.
pub fn mutated(rng: &mut Rng, corpus: &[Vec<u8>]) -> Vec<u8> {
    let mut input = rng.pick(corpus).cloned().unwrap_or_default();
    for _ in 0..=rng.below(4) {
        mutate_once(rng, &mut input, corpus);
    }
    input.truncate(INPUT_MAX);
    input
}

fn mutate_once(rng: &mut Rng, input: &mut Vec<u8>, corpus: &[Vec<u8>]) {
    match rng.below(14) {
        0 => flip_bit(rng, input),
        1 => {
            let offset = rng.below(input.len());
            if let Some(byte) = input.get_mut(offset) {
                *byte = *rng
                    .pick(&[0, 1, 0x7f, 0x80, 0xff, b' ', b'\n', b'0', b'9'])
                    .unwrap_or(&0);
            }
        }
        2 => input.truncate(rng.below(input.len() + 1)),
        3 => {
            let (from, to) = random_range(rng, input);
            input.drain(from..to);
        }
        4 => {
            let (from, to) = random_range(rng, input);
            let copy = input[from..to].to_vec();
            insert(rng, input, &copy);
        }
        5 => repeat_range(rng, input),
        6 | 7 => {
            let word = rng.pick(DICTIONARY).copied().unwrap_or_default();
            insert(rng, input, word.as_bytes());
        }
        8 => {
            let other = rng.pick(corpus).cloned().unwrap_or_default();
            let (from, to) = random_range(rng, &other);
            insert(rng, input, &other[from..to]);
        }
        9 => {
            let other = rng.pick(corpus).cloned().unwrap_or_default();
            input.truncate(rng.below(input.len() + 1));
            input.extend_from_slice(&other[rng.below(other.len() + 1)..]);
        }
        10 => replace_number(rng, input),
        11 => shuffle_lines(rng, input),
        12 => nest(rng, input),
        _ => {
            let bytes: Vec<u8> = (0..=rng.below(8))
                .map(|_| rng.next_u64().to_le_bytes()[0])
                .collect();
            insert(rng, input, &bytes);
        }
    }
    input.truncate(INPUT_MAX);
}

fn flip_bit(rng: &mut Rng, input: &mut [u8]) {
    let offset = rng.below(input.len());
    if let Some(byte) = input.get_mut(offset) {
        *byte ^= 1 << rng.below(8);
    }
}

/// Picks a random byte range, usually a short one.
fn random_range(rng: &mut Rng, input: &[u8]) -> (usize, usize) {
    let from = rng.below(input.len() + 1);
    let max_len = if rng.below(4) == 0 { input.len() } else { 16 };
    let to = (from + rng.below(max_len + 1)).min(input.len());
    (from, to)
}

fn insert(rng: &mut Rng, input: &mut Vec<u8>, bytes: &[u8]) {
    let offset = rng.below(input.len() + 1);
    input.splice(offset..offset, bytes.iter().copied());
}

/// Repeats a random range many times.
fn repeat_range(rng: &mut Rng, input: &mut Vec<u8>) {
    let (from, to) = random_range(rng, input);
    let one = input[from..to].to_vec();
    let times = 1 << rng.below(12);
    let max_times = INPUT_MAX.saturating_sub(input.len()) / one.len().max(1);
    let all = one.repeat(times.min(max_times));
    input.splice(to..to, all);
}

/// Replaces a decimal number with an extreme or random value.
fn replace_number(rng: &mut Rng, input: &mut Vec<u8>) {
    let starts: Vec<usize> = (0..input.len())
        .filter(|i| input[*i].is_ascii_digit())
        .collect();
    let Some(from) = rng.pick(&starts).copied() else {
        return flip_bit(rng, input);
    };
    let length = input[from..]
        .iter()
        .take_while(|b| b.is_ascii_digit())
        .count();
    let value = match rng.below(5) {
        0 => "0".to_owned(),
        1 => format!("-{}", rng.next_u64()),
        2 => "9".repeat(rng.below(400)),
        3 => format!("{}e{}", rng.below(10), rng.below(1000)),
        _ => rng.next_u64().to_string(),
    };
    input.splice(from..from + length, value.bytes());
}

/// Swaps two lines or duplicates one.
fn shuffle_lines(rng: &mut Rng, input: &mut Vec<u8>) {
    let mut all: Vec<Vec<u8>> = input
        .split_inclusive(|b| *b == b'\n')
        .map(<[u8]>::to_vec)
        .collect();
    if all.is_empty() {
        return;
    }
    let (one, other) = (rng.below(all.len()), rng.below(all.len()));
    if rng.below(2) == 0 {
        all.swap(one, other);
    } else {
        let copy = all[one].clone();
        all.insert(other, copy);
    }
    *input = all.concat();
}

/// Wraps the input in many levels of nesting.
fn nest(rng: &mut Rng, input: &mut Vec<u8>) {
    let (open, close) = *rng
        .pick(&[
            ("[", "]"),
            ("{\"a\":", "}"),
            ("{a: ", "}"),
            ("- ", ""),
            ("? ", ""),
            ("&a [", "]"),
        ])
        .unwrap_or(&("[", "]"));
    let times = 1 << rng.below(11);
    *input = [
        open.repeat(times).as_bytes(),
        input,
        close.repeat(times).as_bytes(),
    ]
    .concat();
}
