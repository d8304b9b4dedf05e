//! Decides when a member warns about an API token's expiry.
//!
//! A token in use is treated like a client's certificate. A long-lived one may also belong to a client that calls rarely,
//! so gateways and witnesses warn of it shortly before its end, and no longer.

use bridge_model::replicated::{MemberRole, Purpose, Token, Tokens, WallTime};
use bridge_model::text::Quoted;

use super::clients::is_relied_on;
use super::expiry::{DAY_MS, Expiry, notice_ms, when};

/// The lifetime assumed for a token that does not say when it was issued. It gives 30 days' notice.
const ASSUMED_LIFETIME_MS: u64 = 120 * DAY_MS;
/// The shortest lifetime of a token that is watched without being in use.
const LONG_LIVED_MS: u64 = 30 * DAY_MS;
/// The longest notice for a token that is not in use.
const IDLE_NOTICE_MS: u64 = 14 * DAY_MS;

/// A token whose expiry a member watches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watched {
    pub name: String,
    pub expires: WallTime,
    /// The warning, once it is due.
    pub warning: Option<Expiry>,
}

/// The tokens that a member with this role watches, given those that clients have recently `presented` to it.
pub fn watched(
    tokens: &Tokens,
    presented: &Tokens,
    role: MemberRole,
    now: WallTime,
) -> Vec<Watched> {
    let watch = |token: &Token| {
        let Token { ref name, issued, expires, .. } = *token;
        let lifetime = issued.map_or(ASSUMED_LIFETIME_MS, |at| expires.0.saturating_sub(at.0));
        let notice = if presented.find(token.digest).is_some() {
            is_relied_on(&token.scope, lifetime).then(|| notice_ms(lifetime))
        } else {
            let is_watched = role.may_vote() && lifetime >= LONG_LIVED_MS && now < expires;
            is_watched.then(|| notice_ms(lifetime).min(IDLE_NOTICE_MS))
        }?;
        let warning = (now.0.saturating_add(notice) >= expires.0).then(|| warning(token, now));
        Some(Watched { name: name.clone(), expires, warning })
    };
    let deleted = presented.iter().filter(|token| tokens.find(token.digest).is_none());
    let of_api =
        tokens.iter().chain(deleted).filter(|token| matches!(token.purpose, Purpose::Api(_)));
    of_api.filter_map(watch).collect()
}

fn warning(token: &Token, now: WallTime) -> Expiry {
    let is_expired = now >= token.expires;
    let message = format!(
        "the API token {} {}: give its clients a new one from `sluice cluster token`{}",
        Quoted(&token.name),
        when(token.expires, is_expired, now),
        if is_expired { "" } else { ", and revoke this one" }
    );
    Expiry { usage: None, subject: token.name.clone(), is_expired, message }
}

#[cfg(test)]
mod tests {
    use bridge_model::replicated::{ApiRole, Scope, TokenDigest};

    use super::*;

    const HOUR: u64 = DAY_MS / 24;

    fn token(terms: &str, lifetime: u64) -> Token {
        Token {
            digest: TokenDigest([1; 32]),
            name: "neutron".to_owned(),
            purpose: Purpose::Api(ApiRole::Provisioner),
            issued: Some(WallTime(0)),
            expires: WallTime(lifetime),
            scope: Scope::from_terms([terms]).unwrap(),
        }
    }

    /// Checks how long before its end a token has a warning, and whether it has one afterwards.
    #[track_caller]
    fn check(token: &Token, is_used: bool, role: MemberRole, notice: u64, stays: bool) {
        let presented = Tokens::new(is_used.then(|| token.clone()));
        let is_expired = |now| {
            let all = watched(&Tokens::new([token.clone()]), &presented, role, WallTime(now));
            all.first().and_then(|one| one.warning.as_ref()).map(|warning| warning.is_expired)
        };
        let end = token.expires.0;
        assert_eq!([0, end - notice - 1].map(is_expired), [None; 2]);
        assert_eq!(
            [end - notice.max(1), end - 1].map(is_expired),
            [(notice > 0).then_some(false); 2]
        );
        assert_eq!(is_expired(end), stays.then_some(true));
    }

    #[test]
    fn token_in_use_warns_in_its_last_quarter_and_after_its_end() {
        check(&token("vids=7", 364 * DAY_MS), true, MemberRole::Host, 91 * DAY_MS, true);
        check(&token("vids=7", 48 * HOUR), true, MemberRole::Gateway, 12 * HOUR, true);
        check(&token("owner=cloud", 4 * HOUR), true, MemberRole::Gateway, HOUR, true);
        let old = Token { issued: None, ..token("vids=7", 364 * DAY_MS) };
        check(&old, true, MemberRole::Gateway, 30 * DAY_MS, true);
    }

    #[test]
    fn unused_token_warns_only_on_hubs_and_only_before_its_end() {
        let year = token("owner=cloud", 364 * DAY_MS);
        check(&year, false, MemberRole::Gateway, 14 * DAY_MS, false);
        check(&year, false, MemberRole::Witness, 14 * DAY_MS, false);
        check(&year, false, MemberRole::Host, 0, false);
    }

    #[test]
    fn token_that_is_meant_to_run_out_never_warns() {
        check(&token("vids=7", 48 * HOUR - 1), true, MemberRole::Gateway, 0, false);
        check(&token("owner=cloud", 30 * DAY_MS - 1), false, MemberRole::Gateway, 0, false);
        let purpose = Purpose::Join(MemberRole::Host);
        let join = Token { purpose, issued: None, ..token("vids=7", DAY_MS) };
        check(&join, false, MemberRole::Gateway, 0, false);
    }
}
