//! Who is shut out of what: a client's one run, or all that use its credentials; of one series of
//! objects, such as a block image, or of everything.

use nacre_types::{EntityName, EntityNameError, TAG_END};
use std::fmt;
use std::str::FromStr;

/// Text form `client.k8s:1f2e` for one run, `client.k8s` for every run there is and will be, with
/// `/SERIES` behind it if only that is closed. A run's number is the client's own choice, so
/// whoever does not mean well is fenced by name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Fence {
    pub entity: EntityName,
    /// `None` for all.
    pub run: Option<u64>,
    /// The objects of one series ([`nacre_types::ObjectId::series`]); `None` for everything.
    pub series: Option<String>,
}

/// Longest series that a fence can name, in bytes: fences are part of every osdmap.
const SERIES_BYTES_MAX: usize = 64;

/// Why a piece of text names nobody who could be shut out.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FenceError {
    #[error(transparent)]
    Entity(#[from] EntityNameError),
    #[error(
        "'{0}' is not the hexadecimal number of a client instance: expected client.NAME or client.NAME:NUMBER"
    )]
    Run(String),
    #[error(
        "'{0}' is not a valid object group: expected 1 to {SERIES_BYTES_MAX} printable characters"
    )]
    Series(String),
}

impl Fence {
    /// The fence that shuts one run of a client out of everything.
    pub fn run(entity: EntityName, run: u64) -> Fence {
        Fence { entity, run: Some(run), series: None }
    }

    /// A fence of release 869d5aa, which named a run of any client by its number. No text parses
    /// to it.
    pub(crate) fn of_number(run: u64) -> Fence {
        Fence::run(EntityName::Client("*".into()), run)
    }

    /// The same client, shut out of that series alone.
    pub fn of_series(self, series: &str) -> Fence {
        Fence { series: Some(series.into()), ..self }
    }

    /// Whether who is asked about, with what it wants to touch, may not do that: `asked` names a
    /// run, and a series if the object has one.
    pub fn covers(&self, asked: &Fence) -> bool {
        self.entity == asked.entity
            && (self.run.is_none() || self.run == asked.run)
            && (self.series.is_none() || self.series == asked.series)
    }
}

impl fmt::Display for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.run {
            None => write!(f, "{}", self.entity),
            Some(run) => write!(f, "{}:{run:x}", self.entity),
        }?;
        match &self.series {
            None => Ok(()),
            Some(series) => write!(f, "/{series}"),
        }
    }
}

impl FromStr for Fence {
    type Err = FenceError;

    fn from_str(text: &str) -> Result<Fence, FenceError> {
        let (text, series) = match text.split_once('/') {
            None => (text, None),
            Some((text, series)) => (text, Some(series)),
        };
        let legal = |c: char| !c.is_control() && !c.is_whitespace() && c != TAG_END;
        if let Some(series) = series
            && (!(1..=SERIES_BYTES_MAX).contains(&series.len()) || !series.chars().all(legal))
        {
            return Err(FenceError::Series(series.chars().take(40).collect()));
        }
        let series = series.map(String::from);
        let Some((entity, run)) = text.split_once(':') else {
            return Ok(Fence { entity: text.parse()?, run: None, series });
        };
        let number = u64::from_str_radix(run, 16)
            .map_err(|_| FenceError::Run(run.chars().take(40).collect()))?;
        Ok(Fence { series, ..Fence::run(entity.parse()?, number) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_one_run_or_all() {
        let one: Fence = "client.k8s:1f2e".parse().unwrap();
        let all: Fence = "client.k8s".parse().unwrap();
        let entity = EntityName::Client("k8s".into());
        assert_eq!(
            (one.to_string().as_str(), all.to_string().as_str()),
            ("client.k8s:1f2e", "client.k8s")
        );
        let run = |number| Fence::run(entity.clone(), number);
        assert!(one.covers(&run(0x1f2e)) && all.covers(&run(0x1f2e)));
        assert!(!one.covers(&run(1)) && all.covers(&run(1)));
        let other = Fence::run(EntityName::Client("other".into()), 0x1f2e);
        assert!(!one.covers(&other) && !all.covers(&other));
        let image: Fence = "client.k8s:1f2e/0a1b".parse().unwrap();
        assert_eq!(image, one.clone().of_series("0a1b"));
        assert_eq!(image.to_string(), "client.k8s:1f2e/0a1b");
        assert!(image.covers(&image) && one.covers(&image) && all.covers(&image));
        assert!(!image.covers(&one) && !image.covers(&run(0x1f2e).of_series("0a1c")));
        let too_long = format!("client.k8s/{}", "x".repeat(65));
        for bad in [
            "",
            "1f2e",
            "client.k8s:",
            "client.k8s:xyz",
            "client.k8s:1:2",
            "client.k8s/",
            &too_long,
        ] {
            assert!(bad.parse::<Fence>().is_err(), "{bad}");
        }
    }
}
