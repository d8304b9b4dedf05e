//! Logs what has expired or soon will, because a witness has no `sluice status` to show it.

use std::collections::BTreeMap;

use bridge_model::replicated::{Purpose, Tokens, WallTime};
use bridge_model::text::Quoted;
use cluster_security::expiry::{Expiry, Usage};

/// Interval at which a warning is repeated.
const REPEAT_MS: u64 = 24 * 60 * 60 * 1000;

/// Decides which lines are due.
#[derive(Debug)]
pub(super) struct Reminders {
    checked: WallTime,
    /// When each current warning was last logged, by its credential and whether that has expired.
    logged: BTreeMap<(Option<&'static str>, String, bool), WallTime>,
}

impl Reminders {
    pub(super) fn new(now: WallTime) -> Self {
        Self { checked: now, logged: BTreeMap::new() }
    }

    /// Returns the warnings that are new or a day old, and a line for each other token that has just expired.
    pub(super) fn due(
        &mut self,
        now: WallTime,
        warnings: Vec<Expiry>,
        tokens: &Tokens,
    ) -> Vec<String> {
        let (before, mut lines) = (std::mem::take(&mut self.logged), Vec::new());
        for Expiry { usage, subject, is_expired, message } in warnings {
            let key = (usage.map(Usage::word), subject, is_expired);
            let recent = before.get(&key).filter(|at| at.0.abs_diff(now.0) < REPEAT_MS);
            lines.extend(recent.is_none().then_some(message));
            self.logged.insert(key, recent.copied().unwrap_or(now));
        }
        let checked = std::mem::replace(&mut self.checked, now);
        for token in tokens.iter().filter(|token| checked < token.expires && token.expires <= now) {
            let name = Quoted(&token.name);
            match token.purpose {
                _ if self.logged.contains_key(&(None, token.name.clone(), true)) => {}
                Purpose::Api(_) => lines.push(format!("the API token {name} has expired")),
                Purpose::Join(_) => lines.push(format!("the join token {name} has expired unused")),
            }
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use bridge_model::replicated::{MemberRole, Scope, Token, TokenDigest};

    use super::*;

    #[test]
    fn warning_is_logged_at_once_then_daily_and_again_at_the_end() {
        let mut reminders = Reminders::new(WallTime(0));
        let mut lines = |now, is_expired| {
            let (subject, message) = (String::new(), String::new());
            let warning = Expiry { usage: None, subject, is_expired, message };
            reminders.due(WallTime(now), vec![warning], &Tokens::default()).len()
        };
        assert_eq!([1, REPEAT_MS, REPEAT_MS + 1].map(|now| lines(now, false)), [1, 0, 1]);
        assert_eq!([REPEAT_MS + 2, REPEAT_MS + 3].map(|now| lines(now, true)), [1, 0]);
    }

    #[test]
    fn token_without_a_warning_is_logged_once_at_its_end() {
        let tokens = Tokens::new([Token {
            digest: TokenDigest([1; 32]),
            name: "cn-1".to_owned(),
            purpose: Purpose::Join(MemberRole::Host),
            issued: None,
            expires: WallTime(10),
            scope: Scope::default(),
        }]);
        let mut reminders = Reminders::new(WallTime(0));
        let lines =
            [9, 10, 11].map(|now| reminders.due(WallTime(now), Vec::new(), &tokens).concat());
        assert_eq!(lines, ["", "the join token \"cn-1\" has expired unused", ""]);
    }
}
