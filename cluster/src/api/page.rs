//! Pagination of listings. A page token contains the key of the last entry of the previous page.

use proto::failure::BadField;
use proto::field::bad;

/// Returns the error for a token that another listing issued.
fn wrong_listing_token() -> BadField {
    bad("page_token", &"it belongs to another listing: repeat the request that returned it")
}

/// Returns the token prefix that identifies the listing, so that tokens of other listings are refused.
fn prefix(listing: &str) -> String {
    format!("{listing}:")
}

/// The key of the last entry before the page that `token` asks for; `None` for the first page.
pub(super) fn key_before<'t>(listing: &str, token: &'t str) -> Result<Option<&'t str>, BadField> {
    match token {
        "" => Ok(None),
        token => token.strip_prefix(&prefix(listing)).map(Some).ok_or_else(wrong_listing_token),
    }
}

/// The token of the page that follows the entry `key`.
pub(super) fn token_after(listing: &str, key: &str) -> String {
    prefix(listing) + key
}

/// One page of `entries`, which ascend by `key`, and the token of the next one (empty if there is
/// none). `listing` names the listing with its filters.
///
/// # Errors
/// The token belongs to another listing.
pub fn page<T>(
    entries: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> String,
    listing: &str,
    token: &str,
    len: usize,
) -> Result<(Vec<T>, String), BadField> {
    let after = key_before(listing, token)?;
    let is_left = |entry: &T| after.is_none_or(|after| key(entry).as_str() > after);
    let mut left = entries.into_iter().filter(is_left);
    let entries: Vec<T> = left.by_ref().take(len).collect();
    let more = left.next().is_some();
    let next = entries.last().filter(|_| more).map(|last| token_after(listing, &key(last)));
    Ok((entries, next.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(token: &str, len: usize) -> Result<(Vec<u32>, String), BadField> {
        page(10..15, u32::to_string, "numbers", token, len)
    }

    #[test]
    fn pages_cover_all_entries_and_last_page_has_no_token() {
        let (first, token) = numbers("", 2).unwrap();
        let (second, token) = numbers(&token, 2).unwrap();
        let (third, end) = numbers(&token, 2).unwrap();

        assert_eq!([first, second, third].concat(), [10, 11, 12, 13, 14]);
        assert_eq!(end, "");
        assert_eq!(numbers("", 5).unwrap().1, "");
    }

    #[test]
    fn paging_continues_after_the_token_entry_is_deleted() {
        assert_eq!(numbers("numbers:115", 9).unwrap().0, [12, 13, 14]);
    }

    #[test]
    fn a_token_of_another_listing_is_refused() {
        assert_eq!(numbers("letters:b", 2).unwrap_err().field, "page_token");
    }
}
