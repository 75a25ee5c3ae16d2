//! Text with `*`, `?`, and the variable `${aws:username}`: all others are what the sender chooses.

use std::cell::Cell;

/// What all matching for one request may cost: some tenths of a second.
const STEPS_MAX: usize = 1 << 25;

/// What is left of it.
#[derive(Debug)]
pub struct Steps(Cell<usize>);

impl Default for Steps {
    fn default() -> Steps {
        Steps(Cell::new(STEPS_MAX))
    }
}

impl Steps {
    /// `false`: there are no more.
    pub fn take(&self, steps: usize) -> bool {
        self.0.set(self.0.get().saturating_sub(steps));
        self.are_left()
    }

    /// Whether the budget has lasted: if not, some match may have been cut short.
    pub fn are_left(&self) -> bool {
        self.0.get() > 0
    }
}

/// An action, a resource or a condition's value in a policy, as requests are matched against it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pattern(Vec<Piece>);

#[derive(Clone, PartialEq, Eq, Debug)]
enum Piece {
    Text(char),
    One,
    Any,
    /// The name of the account that asks: text, whatever is in it.
    User,
}

impl Pattern {
    /// Reads a pattern, in which `${*}`, `${?}` and `${$}` stand for those characters. Any other
    /// variable than `${aws:username}` is an error.
    pub fn parse(text: &str) -> Result<Pattern, String> {
        let (mut pieces, mut rest) = (Vec::new(), text);
        while let Some(first) = rest.chars().next() {
            if let Some((name, after)) =
                rest.strip_prefix("${").and_then(|inner| inner.split_once('}'))
            {
                pieces.push(match name {
                    "*" | "?" | "$" => Piece::Text(name.chars().next().unwrap_or('$')),
                    name if name.eq_ignore_ascii_case("aws:username") => Piece::User,
                    name => return Err(format!("the policy variable '{name}' is not supported")),
                });
                rest = after;
                continue;
            }
            pieces.push(match first {
                '*' => Piece::Any,
                '?' => Piece::One,
                first => Piece::Text(first),
            });
            rest = &rest[first.len_utf8()..];
        }
        Ok(Pattern(pieces))
    }

    /// Text in which `*` and `?` stand for themselves.
    pub fn exact(text: &str) -> Result<Pattern, String> {
        let Pattern(pieces) = Pattern::parse(text)?;
        let plain = |piece| match piece {
            Piece::Any => Piece::Text('*'),
            Piece::One => Piece::Text('?'),
            piece => piece,
        };
        Ok(Pattern(pieces.into_iter().map(plain).collect()))
    }

    /// Whether there is one text only that it matches.
    pub fn is_fixed(&self) -> bool {
        self.0.iter().all(|piece| matches!(piece, Piece::Text(_)))
    }

    /// Whether it matches `text` for some account.
    pub fn can_match(&self, text: &str) -> bool {
        let open = |piece: &Piece| if *piece == Piece::User { Piece::Any } else { piece.clone() };
        Pattern(self.0.iter().map(open).collect()).matches(text, None, &Steps::default())
    }

    /// Whether it matches some text that is longer than `prefix` and begins with it.
    pub fn can_match_below(&self, prefix: &str) -> bool {
        let mut letters = prefix.chars();
        for piece in &self.0 {
            match (piece, letters.next()) {
                (Piece::Any | Piece::User, _) | (_, None) => return true,
                (Piece::Text(wanted), Some(letter)) if *wanted != letter => return false,
                _ => {}
            }
        }
        false
    }

    /// Whether all of `text` matches. False also if the pattern has the account's name and `user`
    /// is `None`, or if `steps` run out.
    pub fn matches(&self, text: &str, user: Option<&str>, steps: &Steps) -> bool {
        if !steps.take(text.len() + self.0.len()) {
            return false;
        }
        let mut pieces = Vec::new();
        for piece in &self.0 {
            match (piece, user) {
                (Piece::User, Some(user)) => pieces.extend(user.chars().map(Piece::Text)),
                (Piece::User, None) => return false,
                (piece, _) => pieces.push(piece.clone()),
            }
        }
        glob(&pieces, &text.chars().collect::<Vec<_>>(), steps)
    }
}

/// Goes back to the last `*` only: what came before it stays as it was matched.
fn glob(pieces: &[Piece], text: &[char], steps: &Steps) -> bool {
    let (mut piece, mut at, mut star) = (0, 0, None);
    while at < text.len() {
        if !steps.take(1) {
            return false;
        }
        match pieces.get(piece) {
            Some(Piece::Any) => {
                star = Some((piece, at));
                piece += 1;
                continue;
            }
            Some(Piece::One) => {}
            Some(Piece::Text(wanted)) if *wanted == text[at] => {}
            _ => {
                let Some((before, from)) = star else { return false };
                (piece, at, star) = (before + 1, from + 1, Some((before, from + 1)));
                continue;
            }
        }
        (piece, at) = (piece + 1, at + 1);
    }
    pieces[piece..].iter().all(|piece| *piece == Piece::Any)
}
