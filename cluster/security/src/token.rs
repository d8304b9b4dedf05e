//! The text forms of join tokens and API tokens. Only digests of their secrets are stored.
//!
//! A secret is 32 random bytes and cannot be guessed, so its digest needs neither a salt nor a slow hash. For the same
//! reason, the time to look up a digest in an ordered map leaks nothing: to approach a given digest, an attacker would
//! have to find preimages of SHA-256. Digests therefore need no constant-time comparison.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bridge_model::replicated::TokenDigest;
use bridge_model::text::Quoted;
use rand::Rng as _;
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

/// The prefix of join tokens.
pub const JOIN_PREFIX: &str = "sluice1.";

/// The prefix of API tokens.
pub const API_PREFIX: &str = "sluice-api1.";

/// The format version of join tokens.
const VERSION: u8 = 1;

/// Length of the checksum, in bytes.
const CHECKSUM: usize = 4;

/// Maximum number of addresses in a join token.
pub const ADDRESS_LIMIT: usize = 16;

/// Maximum length of a token's text, in bytes.
const TEXT_LIMIT: usize = 8 * 1024;

/// The reason why a text is not a valid token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("it does not begin with \"{0}\": it may be a token of another kind")]
    Prefix(&'static str),
    #[error("it has invalid characters (at character {0}): was it copied with line breaks?")]
    Characters(usize),
    #[error("it is incomplete: copy the whole token")]
    Truncated,
    #[error("it is longer than a token can be")]
    TooLong,
    #[error("its checksum is wrong: it was altered or copied incompletely")]
    Altered,
    #[error("it is of version {0}, and this program knows version {VERSION} only")]
    Version(u8),
    #[error("it has {0} addresses, and must have 1 to {ADDRESS_LIMIT}")]
    AddressCount(usize),
    #[error("the address {} is not of the form host:port", Quoted(.0))]
    Address(String),
}

/// The secret of a token. It is zeroed when dropped, and omitted from `Debug` output.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Zeroizing<[u8; 32]>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

impl Secret {
    /// Generates a random secret.
    pub fn generate() -> Self {
        let mut bytes = Zeroizing::new([0; 32]);
        rand::rng().fill_bytes(bytes.as_mut());
        Self(bytes)
    }

    /// The SHA-256 digest, which is stored in place of the secret.
    pub fn digest(&self) -> TokenDigest {
        TokenDigest(Sha256::digest(*self.0).into())
    }

    /// The text form used in `JoinRequest.secret`.
    pub fn text(&self) -> Zeroizing<String> {
        Zeroizing::new(URL_SAFE_NO_PAD.encode(*self.0))
    }

    /// Parses the text form of a secret.
    ///
    /// # Errors
    /// The text does not encode exactly 32 bytes.
    pub fn from_text(text: &str) -> Result<Self, TokenError> {
        if text.len() > TEXT_LIMIT {
            return Err(TokenError::TooLong);
        }
        let bytes = Zeroizing::new(decoded(text, 0)?);
        match bytes.len() {
            32 => {
                let mut secret = Zeroizing::new([0; 32]);
                secret.copy_from_slice(&bytes);
                Ok(Self(secret))
            }
            fewer if fewer < 32 => Err(TokenError::Truncated),
            _ => Err(TokenError::TooLong),
        }
    }
}

/// The token of an API client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiToken {
    pub secret: Secret,
}

impl ApiToken {
    /// Generates a token with a random secret.
    pub fn generate() -> Self {
        Self { secret: Secret::generate() }
    }

    /// The text for the operator, shown once.
    pub fn text(&self) -> Zeroizing<String> {
        Zeroizing::new(format!("{API_PREFIX}{}", *self.secret.text()))
    }

    /// Parses the text form of an API token.
    ///
    /// # Errors
    /// The text is not a valid API token.
    pub fn from_text(text: &str) -> Result<Self, TokenError> {
        let rest = text.trim().strip_prefix(API_PREFIX).ok_or(TokenError::Prefix(API_PREFIX))?;
        Ok(Self { secret: Secret::from_text(rest)? })
    }
}

/// The token with which a host joins a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinToken {
    /// The addresses of members that can admit the host, each as `host:port`.
    pub addresses: Vec<String>,
    /// SHA-256 of the member CA's certificate. The server must be certified by this CA.
    pub ca: [u8; 32],
    pub secret: Secret,
}

impl JoinToken {
    /// Generates a join token with a random secret.
    ///
    /// # Errors
    /// An address is malformed, or there are too few or too many.
    pub fn generate(addresses: Vec<String>, ca: [u8; 32]) -> Result<Self, TokenError> {
        if !(1..=ADDRESS_LIMIT).contains(&addresses.len()) {
            return Err(TokenError::AddressCount(addresses.len()));
        }
        addresses.iter().try_for_each(|address| check_address(address))?;
        Ok(Self { addresses, ca, secret: Secret::generate() })
    }

    /// The text for the operator, shown once.
    pub fn text(&self) -> Zeroizing<String> {
        let length = self.addresses.iter().map(|address| address.len() + 1).sum::<usize>();
        // Allocate once, so that reallocation leaves no copies of the secret in memory.
        let mut bytes = Zeroizing::new(Vec::with_capacity(2 + length + 64 + CHECKSUM));
        bytes.push(VERSION);
        bytes.push(u8::try_from(self.addresses.len()).unwrap_or(u8::MAX));
        for address in &self.addresses {
            bytes.push(u8::try_from(address.len()).unwrap_or(u8::MAX));
            bytes.extend_from_slice(address.as_bytes());
        }
        bytes.extend_from_slice(&self.ca);
        bytes.extend_from_slice(&*self.secret.0);
        let checksum = checksum(&bytes);
        bytes.extend_from_slice(&checksum);
        let encoded = Zeroizing::new(URL_SAFE_NO_PAD.encode(&*bytes));
        Zeroizing::new(format!("{JOIN_PREFIX}{}", *encoded))
    }

    /// Parses the text form of a join token.
    ///
    /// # Errors
    /// The text is not a valid join token.
    pub fn from_text(text: &str) -> Result<Self, TokenError> {
        let rest = text.trim().strip_prefix(JOIN_PREFIX).ok_or(TokenError::Prefix(JOIN_PREFIX))?;
        if rest.len() > TEXT_LIMIT {
            return Err(TokenError::TooLong);
        }
        let bytes = Zeroizing::new(decoded(rest, JOIN_PREFIX.len())?);
        let end = bytes.len().checked_sub(CHECKSUM).ok_or(TokenError::Truncated)?;
        let (content, sum) = bytes.split_at(end);
        // Check the version first, because another version may use a different checksum.
        match content.first() {
            None => return Err(TokenError::Truncated),
            Some(&VERSION) => {}
            Some(&other) => return Err(TokenError::Version(other)),
        }
        if sum != checksum(content) {
            // A truncated token usually ends in the middle of a field.
            let complete = Content(content).read().is_ok();
            return Err(if complete { TokenError::Altered } else { TokenError::Truncated });
        }
        Content(content).read()
    }
}

/// The unread rest of a join token's content.
struct Content<'a>(&'a [u8]);

impl<'a> Content<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], TokenError> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or(TokenError::Truncated)?;
        self.0 = rest;
        Ok(taken)
    }

    fn number(&mut self) -> Result<usize, TokenError> {
        Ok(usize::from(self.take(1)?[0]))
    }

    fn read(mut self) -> Result<JoinToken, TokenError> {
        self.number()?;
        let count = self.number()?;
        if !(1..=ADDRESS_LIMIT).contains(&count) {
            return Err(TokenError::AddressCount(count));
        }
        let mut addresses = Vec::with_capacity(count);
        for _ in 0..count {
            let length = self.number()?;
            let address = self.take(length)?;
            let address = String::from_utf8_lossy(address).into_owned();
            check_address(&address)?;
            addresses.push(address);
        }
        let mut ca = [0; 32];
        ca.copy_from_slice(self.take(32)?);
        let mut secret = Zeroizing::new([0; 32]);
        secret.copy_from_slice(self.take(32)?);
        if !self.0.is_empty() {
            return Err(TokenError::Altered);
        }
        Ok(JoinToken { addresses, ca, secret: Secret(secret) })
    }
}

fn checksum(content: &[u8]) -> [u8; CHECKSUM] {
    let digest = Sha256::digest(content);
    std::array::from_fn(|index| digest[index])
}

fn check_address(address: &str) -> Result<(), TokenError> {
    let good = u8::try_from(address.len()).is_ok()
        && address.bytes().all(|byte| byte.is_ascii_graphic())
        && address
            .rsplit_once(':')
            .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
    if good { Ok(()) } else { Err(TokenError::Address(address.to_owned())) }
}

/// Decodes URL-safe Base64. `offset` is the number of characters before `text`, for error positions.
fn decoded(text: &str, offset: usize) -> Result<Vec<u8>, TokenError> {
    let odd = |character: char| !(character.is_ascii_alphanumeric() || "-_".contains(character));
    if let Some(position) = text.chars().position(odd) {
        return Err(TokenError::Characters(offset + position + 1));
    }
    // At this point only the length or the last character can be wrong, which means that the text is truncated.
    URL_SAFE_NO_PAD.decode(text).map_err(|_| TokenError::Truncated)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token() -> JoinToken {
        let addresses = vec!["gw1.example:7601".to_owned(), "[2001:db8::1]:7601".to_owned()];
        JoinToken::generate(addresses, [9; 32]).unwrap()
    }

    #[test]
    fn tokens_round_trip_through_text_with_surrounding_whitespace() {
        let (join, api) = (token(), ApiToken::generate());

        assert_eq!(JoinToken::from_text(&format!(" {}\n", *join.text())), Ok(join));
        assert_eq!(ApiToken::from_text(&format!("{}\n", *api.text())), Ok(api));
    }

    #[test]
    fn join_token_truncated_anywhere_is_reported_as_incomplete() {
        let text = token().text();

        for length in JOIN_PREFIX.len()..text.len() {
            let refused = JoinToken::from_text(&text[..length]);

            assert_eq!(refused, Err(TokenError::Truncated), "{length} of {}", text.len());
        }
    }

    #[test]
    fn a_join_token_with_any_one_character_changed_is_refused() {
        let text = token().text();

        for position in JOIN_PREFIX.len()..text.len() {
            let mut altered = text.as_bytes().to_vec();
            altered[position] = if altered[position] == b'A' { b'B' } else { b'A' };
            let altered = String::from_utf8(altered).unwrap();

            assert!(JoinToken::from_text(&altered).is_err(), "character {position}");
        }
    }

    #[test]
    fn errors_say_what_is_wrong_with_a_token() {
        let (join, api) = (token().text(), ApiToken::generate().text());

        assert_eq!(JoinToken::from_text(&api), Err(TokenError::Prefix(JOIN_PREFIX)));
        assert_eq!(ApiToken::from_text(&join), Err(TokenError::Prefix(API_PREFIX)));
        let broken = format!("{} {}", &join[..20], &join[20..]);
        assert_eq!(JoinToken::from_text(&broken), Err(TokenError::Characters(21)));
        let newer = format!("{JOIN_PREFIX}{}", URL_SAFE_NO_PAD.encode([2; 80]));
        assert_eq!(JoinToken::from_text(&newer), Err(TokenError::Version(2)));
        let cut = &api[..api.len() - 4];
        assert_eq!(ApiToken::from_text(cut), Err(TokenError::Truncated));
        let without_port = JoinToken::generate(vec!["gw1".into()], [0; 32]);
        assert_eq!(without_port, Err(TokenError::Address("gw1".into())));
        assert_eq!(JoinToken::generate(vec![], [0; 32]), Err(TokenError::AddressCount(0)));
    }

    #[test]
    fn debug_output_shows_no_secret() {
        let (join, api) = (token(), ApiToken::generate());

        let shown = format!("{join:?} {api:?}");

        assert!(shown.contains("Secret(..)"));
        assert!(!shown.contains(&*join.secret.text()) && !shown.contains(&*api.secret.text()));
        assert!(!shown.contains(&format!("{:?}", *join.secret.0)));
    }

    #[test]
    fn secret_round_trips_through_its_join_request_text() {
        let secret = Secret::generate();

        let arrived = Secret::from_text(&secret.text()).unwrap();

        assert_eq!(arrived.digest(), secret.digest());
        assert_ne!(Secret::generate().digest(), secret.digest());
    }
}
