//! Text with `*`, `?`, and variables that say who asks. All others are what the sender chooses.

use super::Facts;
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
    pub fn renew(&self) {
        self.0.set(STEPS_MAX);
    }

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
pub struct Pattern(Vec<Piece>, Vec<String>);

#[derive(Clone, PartialEq, Eq, Debug)]
enum Piece {
    Text(char),
    One,
    Any,
    /// The next of the variables: text, whatever is in it.
    Variable,
}

impl Pattern {
    /// Reads a pattern, in which `${*}`, `${?}` and `${$}` stand for those characters. An unknown
    /// variable is an error.
    pub fn parse(text: &str) -> Result<Pattern, String> {
        let (mut pieces, mut variables, mut rest) = (Vec::new(), Vec::new(), text);
        while let Some(first) = rest.chars().next() {
            if let Some((name, after)) =
                rest.strip_prefix("${").and_then(|inner| inner.split_once('}'))
            {
                pieces.push(match name {
                    "*" | "?" | "$" => Piece::Text(name.chars().next().unwrap_or('$')),
                    name if is_variable(name) && variables.len() < VARIABLES_MAX => {
                        variables.push(name.into());
                        Piece::Variable
                    }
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
        Ok(Pattern(pieces, variables))
    }

    /// Text in which `*` and `?` stand for themselves.
    pub fn exact(text: &str) -> Result<Pattern, String> {
        let Pattern(pieces, variables) = Pattern::parse(text)?;
        let plain = |piece| match piece {
            Piece::Any => Piece::Text('*'),
            Piece::One => Piece::Text('?'),
            piece => piece,
        };
        Ok(Pattern(pieces.into_iter().map(plain).collect(), variables))
    }

    /// Whether there is one text only that it matches.
    pub fn is_fixed(&self) -> bool {
        self.0.iter().all(|piece| matches!(piece, Piece::Text(_)))
    }

    /// Whether it matches `text` for some account.
    pub fn can_match(&self, text: &str) -> bool {
        let open =
            |piece: &Piece| if *piece == Piece::Variable { Piece::Any } else { piece.clone() };
        Pattern(self.0.iter().map(open).collect(), Vec::new()).matches(
            text,
            None,
            &Steps::default(),
        )
    }

    /// Whether it matches some text that is longer than `prefix` and begins with it.
    pub fn can_match_below(&self, prefix: &str) -> bool {
        let mut letters = prefix.chars();
        for piece in &self.0 {
            match (piece, letters.next()) {
                (Piece::Any | Piece::Variable, _) | (_, None) => return true,
                (Piece::Text(wanted), Some(letter)) if *wanted != letter => return false,
                _ => {}
            }
        }
        false
    }

    /// Whether all of `text` matches. False also if a variable has no value, or if `steps` run out.
    pub fn matches(&self, text: &str, facts: Option<&dyn Facts>, steps: &Steps) -> bool {
        expand(
            &self.0,
            &self.1,
            text,
            &|name| facts.map_or(Vec::new(), |it| it.values(name)),
            steps,
        )
    }

    /// The same in any case, for a pattern in lower case.
    pub fn matches_lower(&self, text: &str, facts: &dyn Facts, steps: &Steps) -> bool {
        let values =
            |name: &str| facts.values(name).iter().map(|value| value.to_lowercase()).collect();
        expand(&self.0, &self.1, &text.to_lowercase(), &values, steps)
    }
}

/// It bounds the recursion of `expand`. No key is long enough for many more.
const VARIABLES_MAX: usize = 256;

fn is_variable(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    ["aws:username", "aws:userid", "aws:principalaccount"].contains(&&*name)
        || name.starts_with("aws:principaltag/") && !name.contains(',')
        || crate::auth::CLAIMS.contains(&&*name)
}

/// Tries each value of the first variable.
fn expand(
    pieces: &[Piece],
    variables: &[String],
    text: &str,
    values: &dyn Fn(&str) -> Vec<String>,
    steps: &Steps,
) -> bool {
    if !steps.take(text.len() + pieces.len()) {
        return false;
    }
    let Some((name, others)) = variables.split_first() else { return glob(pieces, text, steps) };
    let at = pieces.iter().position(|piece| *piece == Piece::Variable).expect("each has a piece");
    values(name).iter().any(|value| {
        let value = Vec::from_iter(value.chars().map(Piece::Text));
        expand(&[&pieces[..at], &value, &pieces[at + 1..]].concat(), others, text, values, steps)
    })
}

/// Goes back to the last `*` only: what came before it stays as it was matched.
fn glob(pieces: &[Piece], text: &str, steps: &Steps) -> bool {
    let (mut piece, mut at, mut star) = (0, 0, None);
    while let Some(letter) = text[at..].chars().next() {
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
            Some(Piece::Text(wanted)) if *wanted == letter => {}
            _ => {
                let Some((before, from)) = star else { return false };
                let next = text.ceil_char_boundary(from + 1);
                (piece, at, star) = (before + 1, next, Some((before, next)));
                continue;
            }
        }
        (piece, at) = (piece + 1, at + letter.len_utf8());
    }
    pieces[piece..].iter().all(|piece| *piece == Piece::Any)
}
