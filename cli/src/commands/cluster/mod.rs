//! `sluice cluster`: members, tokens, certificates, and the replicated state.

mod ca;
mod members;
mod restore;
mod secrets;
mod state;

use std::io::Write;

use super::confirm::{Audience, confirm};
use crate::args::Cluster;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;

/// Runs the subcommand.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: Cluster,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    match given {
        Cluster::Status => members::status(client, out).await,
        Cluster::Init => members::init(client, out).await,
        Cluster::Join(given) => members::join(client, given, out).await,
        Cluster::Remove { name, yes } => members::remove(client, name, yes, out).await,
        Cluster::ForwardAlone { undo, yes } => {
            if Audience::find(undo || yes) == Audience::Person {
                confirm(
                    "If another gateway still runs and cannot be heard, both will forward the same VLANs.\nAre the other gateways off?",
                )?;
            }
            super::redundancy::forward_alone(client, undo, out).await
        }
        Cluster::TransferLeader { to } => members::transfer(client, to, out).await,
        Cluster::Token(given) => secrets::token(client, &given, out).await,
        Cluster::Tokens => secrets::tokens(client, out).await,
        Cluster::RevokeToken { name } => secrets::revoke(client, name, out).await,
        Cluster::Certificate(given) => secrets::certificate(client, &given, out).await,
        Cluster::Credentials => ca::credentials(client, out).await,
        Cluster::Ca => ca::ca(client, out).await,
        Cluster::RotateCa { step, yes } => {
            if !yes {
                ca::confirm_step(step.to_api())?;
            }
            ca::rotate(client, step.to_api(), out).await
        }
        Cluster::Snapshot { file, allow_empty } => {
            state::snapshot(client, &file, allow_empty, out).await
        }
        Cluster::Restore(given) => restore::run(client, &given, out).await,
        Cluster::Hash => state::hash(client, out).await,
    }
}
