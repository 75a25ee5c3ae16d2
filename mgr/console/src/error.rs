//! The wording of errors.

use nacre_client::{ErrorCode, OpError};
use nacre_types::wording::Phrase;

/// An error with its causes, leaving out those that it has told already.
pub fn sentence(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text.trim_end().to_string()
}

/// Rewords the error of a monitor that does not know a command.
pub fn explain_old_leader(error: anyhow::Error) -> anyhow::Error {
    match error.downcast_ref::<OpError>() {
        Some(OpError { code: ErrorCode::InvalidArgument, message, .. })
            if Phrase::UnknownCommand.is_in(message) =>
        {
            anyhow::anyhow!(
                "the leading monitor is too old for this command: upgrade all daemons, then run `nacre upgrade finish`"
            )
        }
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn causes_are_told_once() {
        let cause = || anyhow::anyhow!("no such file");
        assert_eq!(
            sentence(&cause().context("cannot read x: no such file")),
            "cannot read x: no such file"
        );
        assert_eq!(sentence(&cause().context("cannot read x")), "cannot read x: no such file");
    }
}
