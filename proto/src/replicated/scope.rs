//! Converts the owner and limits of a credential to and from protobuf.

use bridge_model::replicated::Scope;
use bridge_model::text::Quoted;

use super::each;
use crate::failure::BadField;
use crate::field::{bad, name, optional_name};
use crate::{resource, v1};

/// Maximum number of gateway bridges in a scope, which has to fit into a certificate.
const GATEWAY_BRIDGES_MAX: usize = 64;

/// Encodes a scope, or returns `None` if it is empty.
pub fn scope_message(scope: &Scope) -> Option<v1::CredentialScope> {
    (!scope.is_empty()).then(|| v1::CredentialScope {
        owner: scope.owner.as_ref().map_or_default(ToString::to_string),
        kinds: scope.kinds.iter().map(|kind| resource::resource_kind(*kind).into()).collect(),
        gateway_bridges: scope.gateway_bridges.iter().map(ToString::to_string).collect(),
        vids: scope.vids.as_ref().map_or_default(ToString::to_string),
    })
}

/// Decodes a scope. A missing message yields an empty one.
pub fn scope(path: &str, message: Option<&v1::CredentialScope>) -> Result<Scope, BadField> {
    let Some(v1::CredentialScope { owner, kinds, gateway_bridges, vids }) = message else {
        return Ok(Scope::default());
    };
    let at = |field: &str| format!("{path}.{field}");
    if gateway_bridges.len() > GATEWAY_BRIDGES_MAX {
        return Err(bad(&at("gateway_bridges"), &format!("more than {GATEWAY_BRIDGES_MAX}")));
    }
    let kinds = each(&at("kinds"), kinds, |path, raw| resource::kind(path, *raw))?;
    let gateways = each(&at("gateway_bridges"), gateway_bridges, |path, text| name(path, text))?;
    let bad_vids =
        || bad(&at("vids"), &format!("{}: expected VIDs such as 10,20-30", Quoted(vids)));
    Ok(Scope {
        owner: optional_name(&at("owner"), owner)?,
        kinds: kinds.into_iter().collect(),
        gateway_bridges: gateways.into_iter().collect(),
        vids: if vids.is_empty() {
            None
        } else {
            Some(Scope::parse_vids(vids).ok_or_else(bad_vids)?)
        },
    })
}
