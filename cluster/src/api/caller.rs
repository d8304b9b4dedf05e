//! Identifies the caller of an API request, authorises it, and writes the audit record.

use std::sync::Arc;

use bridge_model::replicated::{ApiRole, Author};
use bridge_model::types::Name;
use cluster_security::audit::{Audit, Audited, Entry};
use cluster_security::{Caller, roles};
use prost::Message;
use proto::failure::Failure;
use proto::field;
use proto::v1::ErrorReason;
use tonic::{Extensions, Status};

use super::{Backend, LocalHost, known_site};

/// Authorises and audits the calls of a service. REST requests pass through it as gRPC requests do, so roles are
/// checked here again.
#[derive(Clone, Debug)]
pub(super) struct AccessControl {
    pub(super) backend: Arc<dyn Backend>,
    pub(super) host: Arc<dyn LocalHost>,
    pub(super) audit: Option<Audit>,
}

/// Returns the caller that the authenticating layer stored in the request's extensions.
pub(super) fn caller(extensions: &Extensions) -> Result<Caller, Failure> {
    let unknown = || Failure::new(ErrorReason::Unauthenticated, "the caller is not authenticated");
    extensions.get().cloned().ok_or_else(unknown)
}

/// The caller's role, if the request came over the network.
pub(super) fn remote_role(extensions: &Extensions) -> Option<ApiRole> {
    caller(extensions).ok().filter(|caller| caller.remote.is_some()).map(|caller| caller.role)
}

/// Returns the author that the history records for a request received by `member`.
fn author(caller: &Caller, member: &Name) -> Author {
    let origin = match caller.remote {
        Some(remote) => format!("{member} {remote}"),
        None => member.to_string(),
    };
    Author { scope: caller.scope.clone(), ..Author::new(&caller.name, origin) }
}

/// Adds the `owner` and `force` of a request to its author. A credential that has an owner cannot name another.
pub(super) fn acting_as(mut author: Author, owner: &str, force: bool) -> Result<Author, Failure> {
    if let Some(named) = field::optional_name("owner", owner)? {
        let own = author.scope.owner.get_or_insert_with(|| named.clone());
        if *own != named {
            let message = format!(
                "the credential of {} has the owner {own}, so it cannot act as {named}: name no owner",
                author.name
            );
            return Err(
                Failure::new(ErrorReason::RoleInsufficient, message).with("scope", &author.scope)
            );
        }
    }
    Ok(Author { force, ..author })
}

impl AccessControl {
    /// Lets a call pass if the caller's role allows `method`, and if this member knows the site or need not know it.
    pub(super) async fn admit(&self, extensions: &Extensions, method: &str) -> Result<(), Failure> {
        roles::authorise(method, &caller(extensions)?)?;
        known_site::require(&*self.backend, &*self.host, method).await
    }

    /// Runs `work` if the call is admitted, and records the result in the audit log.
    pub(super) async fn perform<T: Audited, F>(
        &self,
        extensions: &Extensions,
        method: &str,
        (id, request): (&str, &(impl Message + Audited)),
        work: impl FnOnce(Author) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let caller = caller(extensions)?;
        let before = self.backend.state().revision;
        let result = match self.admit(extensions, method).await {
            Ok(()) => work(author(&caller, &self.backend.options().name)).await,
            Err(failure) => Err(failure),
        };
        if let Some(audit) = &self.audit {
            let word = result.as_ref().err().map_or("OK", |failure| failure.reason.word());
            let after = self.backend.state().revision;
            let entry = Entry::new(&caller, method, word).request_id(id);
            let entry = entry.objects(request, result.as_ref().ok());
            audit.record(entry.arguments(&request.encode_to_vec()).revisions(before.0, after.0));
        }
        Ok(result?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_without_a_caller_is_unauthenticated() {
        let refused = caller(&Extensions::default());
        assert_eq!(refused.unwrap_err().reason, ErrorReason::Unauthenticated);
    }

    #[test]
    fn author_includes_caller_name_and_origin() {
        let member = "gw-a".parse().unwrap();
        let mut caller = Caller::local("root");
        assert_eq!(author(&caller, &member).origin, "gw-a");

        caller.remote = Some("192.0.2.1:5555".parse().unwrap());

        let author = author(&caller, &member);
        assert_eq!(author.name, "local:root");
        assert_eq!(author.origin, "gw-a 192.0.2.1:5555");
    }
}
