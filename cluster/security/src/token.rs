//! The texts that operators copy: join tokens and API tokens. Only digests of their secrets are kept.
//!
//! A secret is 32 random octets, so its digest needs no salt and no slow hash: nobody can guess it. For the
//! same reason looking up a digest in an ordered map gives nothing away by the time it takes: who can
//! choose digests cannot choose them to approach a given one without knowing its secret, because that
//! would be to find preimages of SHA-256. Comparison in constant time is for secrets, not for these.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bridge_model::replicated::TokenDigest;
use bridge_model::text::Quoted;
use rand::RngCore as _;
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

/// What join tokens begin with.
pub const JOIN_PREFIX: &str = "sluice1.";

/// What API tokens begin with.
pub const API_PREFIX: &str = "sluice-api1.";

/// The version of the content of join tokens.
const VERSION: u8 = 1;

/// How many octets of checksum there are.
const CHECKSUM: usize = 4;

/// How many addresses a join token can have.
pub const ADDRESS_LIMIT: usize = 16;

/// The longest join token that is read, in octets.
const TEXT_LIMIT: usize = 8 * 1024;

/// Why a text is no token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "each says it in its message")]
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

/// The secret of a token. It is wiped when dropped, and never shown by accident.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Zeroizing<[u8; 32]>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

impl Secret {
    /// A new one.
    pub fn generate() -> Self {
        let mut octets = Zeroizing::new([0; 32]);
        rand::rng().fill_bytes(octets.as_mut());
        Self(octets)
    }

    /// What is kept of it.
    pub fn digest(&self) -> TokenDigest {
        TokenDigest(Sha256::digest(*self.0).into())
    }

    /// As it stands in `JoinRequest.secret`.
    pub fn text(&self) -> Zeroizing<String> {
        Zeroizing::new(URL_SAFE_NO_PAD.encode(*self.0))
    }

    /// From that text.
    ///
    /// # Errors
    /// It is none.
    pub fn from_text(text: &str) -> Result<Self, TokenError> {
        if text.len() > TEXT_LIMIT {
            return Err(TokenError::TooLong);
        }
        let octets = Zeroizing::new(decoded(text, 0)?);
        match octets.len() {
            32 => {
                let mut secret = Zeroizing::new([0; 32]);
                secret.copy_from_slice(&octets);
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
    /// Its secret.
    pub secret: Secret,
}

impl ApiToken {
    /// A new one.
    pub fn generate() -> Self {
        Self { secret: Secret::generate() }
    }

    /// The text for the operator, shown once.
    pub fn text(&self) -> Zeroizing<String> {
        Zeroizing::new(format!("{API_PREFIX}{}", *self.secret.text()))
    }

    /// From that text.
    ///
    /// # Errors
    /// It is none.
    pub fn from_text(text: &str) -> Result<Self, TokenError> {
        let rest = text.trim().strip_prefix(API_PREFIX).ok_or(TokenError::Prefix(API_PREFIX))?;
        Ok(Self { secret: Secret::from_text(rest)? })
    }
}

/// The token of a host that joins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinToken {
    /// Where members listen, `host:port`.
    pub addresses: Vec<String>,
    /// SHA-256 of the certificate of the CA for members: whoever answers must be of it.
    pub ca: [u8; 32],
    /// Its secret.
    pub secret: Secret,
}

impl JoinToken {
    /// A new one.
    ///
    /// # Errors
    /// An address cannot stand in it.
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
        // Reserved at once, so that growing leaves no copies of the secret behind.
        let mut octets = Zeroizing::new(Vec::with_capacity(2 + length + 64 + CHECKSUM));
        octets.push(VERSION);
        octets.push(u8::try_from(self.addresses.len()).unwrap_or(u8::MAX));
        for address in &self.addresses {
            octets.push(u8::try_from(address.len()).unwrap_or(u8::MAX));
            octets.extend_from_slice(address.as_bytes());
        }
        octets.extend_from_slice(&self.ca);
        octets.extend_from_slice(&*self.secret.0);
        let checksum = checksum(&octets);
        octets.extend_from_slice(&checksum);
        let encoded = Zeroizing::new(URL_SAFE_NO_PAD.encode(&*octets));
        Zeroizing::new(format!("{JOIN_PREFIX}{}", *encoded))
    }

    /// From that text.
    ///
    /// # Errors
    /// It is none.
    pub fn from_text(text: &str) -> Result<Self, TokenError> {
        let rest = text.trim().strip_prefix(JOIN_PREFIX).ok_or(TokenError::Prefix(JOIN_PREFIX))?;
        if rest.len() > TEXT_LIMIT {
            return Err(TokenError::TooLong);
        }
        let octets = Zeroizing::new(decoded(rest, JOIN_PREFIX.len())?);
        let end = octets.len().checked_sub(CHECKSUM).ok_or(TokenError::Truncated)?;
        let (content, sum) = octets.split_at(end);
        // Of another version, the checksum may be another one too: say what matters.
        match content.first() {
            None => return Err(TokenError::Truncated),
            Some(&VERSION) => {}
            Some(&other) => return Err(TokenError::Version(other)),
        }
        if sum != checksum(content) {
            // A token that was cut off mostly ends in the middle of what it announced.
            let complete = Content(content).read().is_ok();
            return Err(if complete { TokenError::Altered } else { TokenError::Truncated });
        }
        Content(content).read()
    }
}

/// What is left to read of the content of a join token.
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
        && address.bytes().all(|octet| octet.is_ascii_graphic())
        && address
            .rsplit_once(':')
            .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
    if good { Ok(()) } else { Err(TokenError::Address(address.to_owned())) }
}

/// `offset`: how many characters stood before `text`.
fn decoded(text: &str, offset: usize) -> Result<Vec<u8>, TokenError> {
    let odd = |character: char| !(character.is_ascii_alphanumeric() || "-_".contains(character));
    if let Some(place) = text.chars().position(odd) {
        return Err(TokenError::Characters(offset + place + 1));
    }
    // Only the length or the last character can be wrong now: a character is missing.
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
    fn tokens_survive_being_written_with_blanks_around_them() {
        let (join, api) = (token(), ApiToken::generate());

        assert_eq!(JoinToken::from_text(&format!(" {}\n", *join.text())), Ok(join));
        assert_eq!(ApiToken::from_text(&format!("{}\n", *api.text())), Ok(api));
    }

    #[test]
    fn a_join_token_cut_off_anywhere_is_called_incomplete() {
        let text = token().text();

        for length in JOIN_PREFIX.len()..text.len() {
            let refused = JoinToken::from_text(&text[..length]);

            assert_eq!(refused, Err(TokenError::Truncated), "{length} of {}", text.len());
        }
    }

    #[test]
    fn a_join_token_with_any_one_character_changed_is_refused() {
        let text = token().text();

        for place in JOIN_PREFIX.len()..text.len() {
            let mut altered = text.as_bytes().to_vec();
            altered[place] = if altered[place] == b'A' { b'B' } else { b'A' };
            let altered = String::from_utf8(altered).unwrap();

            assert!(JoinToken::from_text(&altered).is_err(), "character {place}");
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
        let nobody = JoinToken::generate(vec!["gw1".into()], [0; 32]);
        assert_eq!(nobody, Err(TokenError::Address("gw1".into())));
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
    fn the_secret_survives_the_journey_in_a_join_request() {
        let secret = Secret::generate();

        let arrived = Secret::from_text(&secret.text()).unwrap();

        assert_eq!(arrived.digest(), secret.digest());
        assert_ne!(Secret::generate().digest(), secret.digest());
    }
}
