//! Converts members, tokens and their roles to and from protobuf.

use bridge_model::replicated::{
    ApiRole, Member, MemberRole, NodeId, Purpose, Token, TokenDigest, WallTime,
};

use super::{Read, VERSION, fixed_bytes, ms, newer, scope, scope_message};
use crate::cluster;
use crate::cluster::token::Purpose as Wire;
use crate::failure::BadField;
use crate::field::{bad, name};
use crate::v1;

/// The all-zero key digest that stands for a member without a key yet.
const NO_KEY: [u8; 32] = [0; 32];

/// Returns the protobuf enum number of a member role.
pub fn member_role_number(role: MemberRole) -> i32 {
    match role {
        MemberRole::Gateway => v1::MemberRole::Gateway.into(),
        MemberRole::Witness => v1::MemberRole::Witness.into(),
        MemberRole::Host => v1::MemberRole::Host.into(),
    }
}

/// Decodes a member role from its protobuf enum number.
pub fn member_role(path: &str, raw: i32) -> Result<MemberRole, BadField> {
    match v1::MemberRole::try_from(raw) {
        Ok(v1::MemberRole::Gateway) => Ok(MemberRole::Gateway),
        Ok(v1::MemberRole::Witness) => Ok(MemberRole::Witness),
        Ok(v1::MemberRole::Host) => Ok(MemberRole::Host),
        Ok(v1::MemberRole::Unspecified) | Err(_) => {
            Err(bad(path, &format!("{raw} is not a role: expected gateway, witness or host")))
        }
    }
}

/// Returns the protobuf enum number of an API role.
pub fn api_role_number(role: ApiRole) -> i32 {
    match role {
        ApiRole::Viewer => v1::ApiRole::Viewer.into(),
        ApiRole::Provisioner => v1::ApiRole::Provisioner.into(),
        ApiRole::Admin => v1::ApiRole::Admin.into(),
    }
}

/// Decodes an API role from its protobuf enum number.
pub fn api_role(path: &str, raw: i32) -> Result<ApiRole, BadField> {
    match v1::ApiRole::try_from(raw) {
        Ok(v1::ApiRole::Viewer) => Ok(ApiRole::Viewer),
        Ok(v1::ApiRole::Provisioner) => Ok(ApiRole::Provisioner),
        Ok(v1::ApiRole::Admin) => Ok(ApiRole::Admin),
        Ok(v1::ApiRole::Unspecified) | Err(_) => {
            Err(bad(path, &format!("{raw} is not a role: expected viewer, provisioner or admin")))
        }
    }
}

impl From<&Member> for cluster::Member {
    fn from(member: &Member) -> Self {
        let key = if member.key == NO_KEY { Vec::new() } else { member.key.to_vec() };
        Self {
            id: member.id.0,
            name: member.name.to_string(),
            role: member_role_number(member.role),
            address: member.address.clone(),
            key_sha256: key.into(),
            joined_ms: ms(member.joined),
            incarnation: member.incarnation,
        }
    }
}

/// Decodes a member from its message.
///
/// # Errors
/// A field is invalid.
pub fn member(path: &str, member: &cluster::Member) -> Read<Member> {
    let at = |field: &str| format!("{path}.{field}");
    let key = if member.key_sha256.is_empty() {
        NO_KEY
    } else {
        fixed_bytes(&at("key_sha256"), &member.key_sha256)?
    };
    Ok(Member {
        id: NodeId(member.id),
        name: name(&at("name"), &member.name)?,
        role: member_role(&at("role"), member.role)?,
        address: member.address.clone(),
        key,
        joined: WallTime(member.joined_ms),
        incarnation: member.incarnation,
    })
}

impl From<&Token> for cluster::Token {
    fn from(token: &Token) -> Self {
        let purpose = match token.purpose {
            Purpose::Join(role) => Wire::Join(member_role_number(role)),
            Purpose::Api(role) => Wire::Api(api_role_number(role)),
        };
        Self {
            sha256: token.digest.0.to_vec().into(),
            name: token.name.clone(),
            issue_ms: token.issued.map_or(0, ms),
            expire_ms: ms(token.expires),
            purpose: Some(purpose),
            scope: scope_message(&token.scope),
        }
    }
}

/// Decodes a token from its message.
///
/// # Errors
/// A field is invalid, or the token's purpose is from a newer version.
pub fn token(path: &str, token: &cluster::Token) -> Read<Token> {
    let at = |field: &str| format!("{path}.{field}");
    let purpose = match token.purpose {
        Some(Wire::Join(raw)) => Purpose::Join(member_role(&at("join"), raw)?),
        Some(Wire::Api(raw)) => Purpose::Api(api_role(&at("api"), raw)?),
        None => return Err(newer(&at("purpose"), VERSION)),
    };
    Ok(Token {
        digest: TokenDigest(fixed_bytes(&at("sha256"), &token.sha256)?),
        name: token.name.clone(),
        purpose,
        issued: (token.issue_ms != 0).then_some(WallTime(token.issue_ms)),
        expires: WallTime(token.expire_ms),
        scope: scope(&at("scope"), token.scope.as_ref())?,
    })
}
