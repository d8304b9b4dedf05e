//! The arguments of `sluice cluster`.

use std::path::PathBuf;
use std::time::Duration;

use bridge_model::replicated::Scope;
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;
use clap::{ArgGroup, Args, Subcommand};
use proto::v1::rotate_ca_request::Step;
use proto::v1::{ApiRole, MemberRole};

use crate::kind::{self, Kind};

/// Subcommands of `cluster`.
#[derive(Debug, Subcommand)]
pub(crate) enum Cluster {
    /// Show members and leader; exit code 12 if something is missing
    Status,
    /// Prepare this host for other hosts to join: keys, certificates, listener
    Init,
    /// Create a token for one host to join, or for API clients
    Token(ClusterToken),
    /// List the tokens with their roles and limits, without their secrets
    Tokens,
    /// Revoke a token
    RevokeToken {
        /// The name of the token
        name: String,
    },
    /// Join this host to the cluster that created the token
    Join(ClusterJoin),
    /// Remove a member permanently
    Remove {
        /// The name of the member
        name: String,
        /// Do not ask, even if a crashed gateway would no longer be replaced
        #[arg(short, long)]
        yes: bool,
    },
    /// Let this gateway forward all its VLANs while the other members are down; ends when they are back
    ForwardAlone {
        /// End it now
        #[arg(long)]
        undo: bool,
        /// Do not ask on a terminal whether the other gateways are off
        #[arg(short, long)]
        yes: bool,
    },
    /// Transfer the leadership to another voter
    TransferLeader {
        /// The name of the voter [default: the most up-to-date one]
        to: Option<String>,
    },
    /// Issue a certificate for an API client
    Certificate(ClusterCertificate),
    /// List the certificates of this host and when they expire; exit code 12 if one expires soon
    Credentials,
    /// Print the CAs that API clients should trust, as PEM
    Ca,
    /// Replace both CAs of the cluster while it runs
    RotateCa {
        /// What to do
        #[arg(value_enum)]
        step: RotationStep,
        /// Finish without asking, even though clients with the old CA are locked out
        #[arg(short, long)]
        yes: bool,
    },
    /// Save the replicated state in a file
    Snapshot {
        /// The file
        file: PathBuf,
        /// Let an empty site replace a file that holds more
        #[arg(long)]
        allow_empty: bool,
    },
    /// Restore the site from a snapshot file
    Restore(ClusterRestore),
    /// Compare the replicated state of all members; exit code 12 if they differ
    Hash,
}

/// Arguments of `cluster restore`.
#[derive(Debug, Args)]
pub(crate) struct ClusterRestore {
    /// The file
    pub(crate) file: PathBuf,
    /// Show the plan, with its effect on traffic; change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Commit-confirmed: roll the restore back after this time unless `sluice confirm` is run
    #[arg(long, value_parser = super::timeout, value_name = "TIME")]
    pub(crate) confirm: Option<Duration>,
    /// Do not ask on a terminal before a restore that stops a VLAN or removes many objects
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// Also change and remove objects that have an owner
    #[arg(long)]
    pub(crate) force: bool,
}

/// A step of a CA rotation.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum RotationStep {
    /// Create new CAs and move the members to them; exit code 12 while members are missing
    Start,
    /// Retire the old CAs, once the API clients have the new one
    Finish,
    /// Discard the new CAs, unless all members already trust them
    Abort,
}

impl RotationStep {
    /// Converts to the API's rotation step.
    pub(crate) const fn to_api(self) -> Step {
        match self {
            Self::Start => Step::Start,
            Self::Finish => Step::Finish,
            Self::Abort => Step::Abort,
        }
    }
}

/// Role of a joining cluster member.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum JoinRole {
    /// A gateway host: votes and forwards
    Gateway,
    /// Votes, and forwards nothing
    Witness,
    /// Forwards, and never votes
    Host,
}

impl JoinRole {
    /// Converts to the API's member role.
    pub(crate) const fn to_api(self) -> MemberRole {
        match self {
            Self::Gateway => MemberRole::Gateway,
            Self::Witness => MemberRole::Witness,
            Self::Host => MemberRole::Host,
        }
    }
}

/// Role of an API client.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum ClientRole {
    /// Read everything
    Viewer,
    /// Read everything and change the site
    Provisioner,
    /// Also administer the hosts and the cluster
    Admin,
}

impl ClientRole {
    /// Converts to the API's client role.
    pub(crate) const fn to_api(self) -> ApiRole {
        match self {
            Self::Viewer => ApiRole::Viewer,
            Self::Provisioner => ApiRole::Provisioner,
            Self::Admin => ApiRole::Admin,
        }
    }
}

/// Arguments of `cluster token`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("purpose").required(true).args(["join", "api"]))]
pub(crate) struct ClusterToken {
    /// Let one host join with this role
    #[arg(long, value_enum, value_name = "ROLE")]
    pub(crate) join: Option<JoinRole>,
    /// Give API clients this role
    #[arg(long, value_enum, value_name = "ROLE")]
    pub(crate) api: Option<ClientRole>,
    /// How long the token is valid [default: 1h to join, a year for the API]
    #[arg(long, value_parser = lifetime, value_name = "TIME")]
    pub(crate) lifetime: Option<Duration>,
    /// The name of the token [default: a random name]
    #[arg(long)]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) scope: CredentialScope,
}

/// Arguments of `cluster join`.
#[derive(Debug, Args)]
pub(crate) struct ClusterJoin {
    /// The token; `-` reads it from stdin
    pub(crate) token: String,
    /// Where to join, HOST:PORT [default: the addresses in the token]
    #[arg(long)]
    pub(crate) address: Option<String>,
    /// Allow the cluster's site to replace the site of this host
    #[arg(long)]
    pub(crate) discard_site: bool,
}

/// Arguments of `cluster certificate`.
#[derive(Debug, Args)]
pub(crate) struct ClusterCertificate {
    /// The client's name, as it appears in the history of changes
    pub(crate) name: String,
    /// What the client may do
    #[arg(long, value_enum)]
    pub(crate) role: ClientRole,
    /// How long the certificate is valid [default: a year]
    #[arg(long, value_parser = lifetime, value_name = "TIME")]
    pub(crate) lifetime: Option<Duration>,
    /// Where NAME.crt, NAME.key and ca.crt are written
    #[arg(long, default_value = ".")]
    pub(crate) directory: PathBuf,
    /// Replace existing files
    #[arg(long)]
    pub(crate) replace: bool,
    #[command(flatten)]
    pub(crate) scope: CredentialScope,
}

/// The owner and the limits of a new credential.
#[derive(Debug, Args)]
pub(crate) struct CredentialScope {
    /// For a provisioner: the owner that the client acts as
    #[arg(long, value_name = "NAME")]
    owner: Option<Name>,
    /// For a provisioner: allow changes only to these kinds, such as bridges,vlanLinks
    #[arg(long, value_delimiter = ',', value_parser = kind::parse, value_name = "LIST")]
    kinds: Vec<Kind>,
    /// For a provisioner: allow changes only to VLANs of these gateway bridges
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    gateway_bridges: Vec<Name>,
    /// For a provisioner: allow changes only to these VLANs, such as 100-199,300
    #[arg(long, value_parser = vids, value_name = "LIST")]
    vids: Option<VlanSet>,
}

impl CredentialScope {
    /// Converts to the API's message, or returns `None` if no option is given.
    pub(crate) fn to_api(&self) -> Option<proto::v1::CredentialScope> {
        proto::replicated::scope_message(&Scope {
            owner: self.owner.clone(),
            kinds: self.kinds.iter().copied().collect(),
            gateway_bridges: self.gateway_bridges.iter().cloned().collect(),
            vids: self.vids.clone(),
        })
    }
}

fn vids(text: &str) -> Result<VlanSet, String> {
    Scope::parse_vids(text).ok_or_else(|| "expected VIDs such as 100-199,300".to_owned())
}

/// The longest lifetime: 3650 days.
const LIFETIME_MAX: Duration = Duration::from_secs(3650 * 86_400);

/// Parses the lifetime of a token or certificate.
fn lifetime(text: &str) -> Result<Duration, String> {
    if text.ends_with('M') {
        return Err("M could mean minutes or months: write 30m or 180d".to_owned());
    }
    super::parse_duration_up_to(text, LIFETIME_MAX)
        .ok_or_else(|| "expected a time such as 30m, 24h or 90d, at most 3650d".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lifetime_accepts_days() {
        let day = Duration::from_secs(86_400);
        for (text, expected) in
            [("90d", day * 90), ("0.5d", day / 2), ("24h", day), ("48 Hours", day * 2)]
        {
            assert_eq!(lifetime(text), Ok(expected), "{text}");
        }
        for text in ["d", "0d", "-1d", "3651d", "infd", "6M", "1y"] {
            assert!(lifetime(text).is_err(), "{text}");
        }
    }
}
