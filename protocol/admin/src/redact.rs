//! Removes secrets from text that leaves a host: crash reports and support bundles.
//!
//! Nacre logs no secret, but users can put one into a name or a log line. A secret is recognized by
//! its PEM armour, by the label before it, or because it is long and looks random.

use std::ops::Range;

const MARK: &str = "[redacted]";
/// A secret follows these directly.
const PREFIXES: &[&str] =
    &["nacre1.", "nacre-recovery-1.", "bearer ", ": basic ", "login#", "?code=", "&code="];
/// A secret follows these after `=` or `:`, or as the value of a flag.
const LABELS: &[&str] = &[
    "secret",
    "token",
    "password",
    "passphrase",
    "signature",
    "cookie",
    "credentials",
    "_key",
    "-key",
    "accesskey",
    "secretkey",
];
const FLAG_BYTES_MAX: usize = 64;
/// 128 bits in hexadecimal digits.
const RANDOM_CHARS_MIN: usize = 32;
/// More than an RSA key of 8,192 bits.
const PEM_BYTES_MAX: usize = 8 << 10;

/// Replaces everything that looks like a secret with `[redacted]`.
pub fn redact(text: &str) -> String {
    let lower = text.to_ascii_lowercase();
    let ends = |word: &'static str| lower.match_indices(word).map(move |(at, _)| at + word.len());
    let mut secrets = random_words(text);
    let mut add = |word, find: fn(&str, usize) -> Range<usize>| {
        let mut done = 0;
        for at in ends(word) {
            if at >= done {
                let secret = find(text, at);
                done = secret.end;
                secrets.push(secret);
            }
        }
    };
    add("private key-----", pem_body);
    PREFIXES.iter().for_each(|prefix| add(prefix, word));
    LABELS.iter().for_each(|label| add(label, labelled_value));
    secrets.retain(|secret| !secret.is_empty());
    secrets.sort_by_key(|secret| secret.start);
    let (mut clean, mut done) = (String::new(), 0);
    for secret in secrets {
        if secret.start >= done {
            clean.extend([&text[done..secret.start], MARK]);
        }
        done = done.max(secret.end);
    }
    clean + &text[done..]
}

fn until(text: &str, start: usize, is_end: impl Fn(char) -> bool) -> Range<usize> {
    start..text[start..].find(is_end).map_or(text.len(), |length| start + length)
}

fn word(text: &str, start: usize) -> Range<usize> {
    until(text, start, |c| c.is_whitespace() || "\"'\\&".contains(c))
}

/// Up to the closing line, or in a truncated key to the end of this line.
fn pem_body(text: &str, start: usize) -> Range<usize> {
    let header = text[..start].trim_end_matches('-').rsplit('-').next().unwrap_or_default();
    if header.starts_with("END") {
        return start..start;
    }
    let mut windows = text.as_bytes()[start..].windows(8).take(PEM_BYTES_MAX);
    match windows.position(|window| window == b"-----END") {
        Some(length) => start..start + length,
        None => until(text, start, |c| c == '\n'),
    }
}

fn labelled_value(text: &str, label_end: usize) -> Range<usize> {
    let gap = until(text, label_end, |c| !" \t\"'\\=:".contains(c));
    let (start, gap) = (gap.end, &text[gap]);
    let is_word = |byte: &&u8| byte.is_ascii_alphanumeric() || **byte == b'-';
    let label = text.as_bytes()[..label_end].iter().rev().take(FLAG_BYTES_MAX).take_while(is_word);
    let is_flag = text[label_end - label.count()..].starts_with("--") && !gap.is_empty();
    // `::` is a path in a backtrace.
    if gap.matches(['=', ':']).count() != 1 && !is_flag {
        start..start
    } else if text[start..].starts_with(MARK) {
        start..start + MARK.len()
    } else if text[start..].starts_with('[') {
        until(text, start + 1, |c| "]\n".contains(c))
    } else if let Some(quote) = gap.chars().last().filter(|c| "\"'".contains(*c)) {
        until(text, start, |c| c == quote || c == '\n')
    } else {
        word(text, start)
    }
}

/// Long runs of letters and digits, and base64. Paths, UUIDs and C++ symbols are neither.
fn random_words(text: &str) -> Vec<Range<usize>> {
    let (mut found, mut at) = (Vec::new(), 0);
    let is_base64 = |byte: &u8| matches!(byte, b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'+' | b'/' | b'_' | b'-');
    for run in text.as_bytes().split(|byte| !is_base64(byte)) {
        if run.len() >= RANDOM_CHARS_MIN && !run.starts_with(b"_ZN") && !run.starts_with(b"/rustc/")
        {
            let is_common =
                |is: fn(&u8) -> bool| run.iter().filter(|byte| is(byte)).count() * 8 >= run.len();
            let mut parts = run.split(|byte| !byte.is_ascii_alphanumeric());
            if parts.any(|part| part.len() >= RANDOM_CHARS_MIN)
                || (is_common(u8::is_ascii_uppercase) && is_common(u8::is_ascii_lowercase))
            {
                found.push(at..at + run.len());
            }
        }
        at += run.len() + 1;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_types::Rng;

    #[test]
    fn secrets_go_and_their_surroundings_stay() {
        for (before, secret, after) in [
            ("-----BEGIN EC PRIVATE KEY-----", "\nabc\nde==\n", "-----END EC PRIVATE KEY----- ok"),
            ("-----BEGIN PRIVATE KEY-----", "\\nabc...", "\nnext"),
            ("join nacre1.", "[::1]:6789,10.0.0.2:6789.00ff", " now"),
            ("Authorization: Bearer ", "a.b", "\n"),
            ("https://h/login#", "c0de", " é"),
            ("/login?code=", "c0de", "&next=1"),
            ("AWS_SECRET_ACCESS_KEY=", "abc", ""),
            ("{\"password\": \"", "two words", "\"}"),
            ("mysql --password ", "abc", " db"),
            ("é--secret-key '", "a b", "'"),
            ("root_key: [", "1, 2, 3", "]"),
            ("é", "00112233445566778899aabbccddeeff", "é"),
            ("", "q3Vx+Lm0/ZtR8yKp-Wc2_NdH7uBs+Ef5/GjA1oXi9Ts", "="),
        ] {
            assert_eq!(
                redact(&format!("{before}{secret}{after}")),
                format!("{before}{MARK}{after}")
            );
        }
    }

    #[test]
    fn diagnostics_stay() {
        let text = "did 'osd set' key=\"noout\" in 11111111-2222-3333-4444-555555555555 \
            /rustc/00112233445566778899aabbccddeeff00112233/library/std/src/rt.rs:5 \
            /var/lib/kubelet/plugins/kubernetes/csi/volumes nacre::token::parse the token expired \
            nacre_requests_duration_seconds_bucket{code=\"200\"} _ZN7rocksdb6DBImpl9WriteImplERKNS_12WriteOptionsE";
        assert_eq!(redact(text), text);
    }

    #[test]
    fn a_secret_goes_after_any_text() {
        let pieces =
            [PREFIXES, LABELS, &["é", "=", "\"", "[", "\n", "PRIVATE KEY-----", "-----END", MARK]]
                .concat();
        let mut rng = Rng::new(1);
        for _ in 0..5_000 {
            let text: String = (0..8).map(|_| *rng.pick(&pieces).unwrap()).collect();
            assert!(!redact(&format!("{text}\ntoken=xyz")).contains("xyz"), "{text}");
        }
    }
}
