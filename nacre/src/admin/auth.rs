//! `nacre auth`: entities, their caps, their credential files.

use super::Context;
use anyhow::Context as _;
use clap::Subcommand;
use nacre_admin::auth::{Caps, Ls, Rm};
use nacre_console::auth::issue;
use nacre_types::EntityName;
use std::path::PathBuf;

#[derive(Subcommand)]
pub enum AuthCommand {
    /// Write a credential file for an entity, and create the entity if necessary.
    ///
    /// An existing entity keeps its capabilities, and a --cap that differs from them is refused.
    /// Change them with `nacre auth caps`.
    Get {
        /// Entity name, such as client.web.
        entity: EntityName,
        /// Capability on one service, such as `'osd=allow rwx pool=rbd'`; repeat for more services.
        #[arg(long = "cap", value_name = "SERVICE=CAP", value_parser = cap)]
        caps: Vec<(String, String)>,
        /// Path at which to write the credential file.
        #[arg(short, long, value_name = "FILE")]
        output: PathBuf,
    },
    /// List entities and their capabilities.
    Ls,
    /// Replace all capabilities of an entity, also for its running clients.
    Caps {
        /// Entity name, such as client.web.
        entity: EntityName,
        /// Capability on one service, such as `'osd=allow rwx pool=rbd'`; repeat for more services.
        #[arg(long = "cap", value_name = "SERVICE=CAP", value_parser = cap, required = true)]
        caps: Vec<(String, String)>,
    },
    /// Replace an entity's credentials while its clients run.
    ///
    /// Its present files stay valid until --finish. Repeat the command to see who still uses them.
    Rotate(nacre_host::rotation::CredentialArgs),
    /// Remove an entity, which revokes its credential files.
    ///
    /// They stay revoked if you create an entity of the same name again, except in an upgraded
    /// cluster before `nacre upgrade finish`.
    Rm {
        /// Entity name, such as client.web.
        entity: EntityName,
    },
}

fn cap(text: &str) -> Result<(String, String), String> {
    let (service, cap) =
        text.split_once('=').ok_or("write SERVICE=CAP, for example osd='allow rw pool=rbd'")?;
    cap.parse::<nacre_maps::Caps>().map_err(|error| match service {
        "mds" => format!(
            "{error}. In place of Ceph's 's', give snapshots='allow rw'. In place of 'path=', use \
             `nacre fs subvolume authorize`"
        ),
        _ => error.to_string(),
    })?;
    Ok((service.into(), cap.into()))
}

impl AuthCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            AuthCommand::Get { entity, caps, output } => {
                let credentials = issue(context, &entity, caps.into_iter().collect())?;
                credentials
                    .save(&output)
                    .with_context(|| format!("cannot write {}", output.display()))?;
                eprintln!("wrote the credentials of {entity} to {}", output.display());
                Ok(())
            }
            AuthCommand::Rotate(args) => args.run(context),
            AuthCommand::Ls => context.run(&Ls {}),
            AuthCommand::Caps { entity, caps } => {
                let before =
                    context.ask(&nacre_admin::auth::Get { entity: entity.clone().into() })?;
                context
                    .run(&Caps { entity: entity.into(), caps: caps.iter().cloned().collect() })?;
                for (service, old) in before.caps.into_iter().filter(|old| !caps.contains(old)) {
                    eprintln!("replaced: --cap '{service}={}'", crate::output::harmless(&old));
                }
                Ok(())
            }
            AuthCommand::Rm { entity } => context.run(&Rm { entity: entity.into() }),
        }
    }
}
