//! An OpenID Connect relying party: it verifies ID tokens, and signs users in with the authorization
//! code flow and PKCE.
//!
//! This crate is internal: its items can change in any release.

mod provider;
mod signature;
mod token;

pub use provider::{Issuer, Login, Provider};
pub use token::{Claims, Refusal, claimed_issuer};
