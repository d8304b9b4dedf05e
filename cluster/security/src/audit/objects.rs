//! The names of what a request acts on: site objects, members, tokens and clients.

use proto::v1;
use proto::v1::batch_change_request::step::Step;
use proto::v1::drill_failover_request::Target;
use proto::v1::flush_macs_request::Scope;
use tokio_stream::wrappers::ReceiverStream;

/// A request or result that names objects for the audit log. The log lists the names from both, because a refused
/// request has no result, and only the result of applying a document shows what it changed.
pub trait Audited {
    /// Names such as `bridges/web`, `members/gw-b` or `tokens/robot`. Never a secret.
    fn objects(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether the request only validates a change.
    fn is_dry_run(&self) -> bool {
        false
    }
}

/// Implements [`Audited`] from an expression for the names, and the field that marks a dry run.
macro_rules! audited {
    ($($kind:ty $(, |$it:ident| $names:expr $(, dry_run: $flag:ident)?)?;)*) => {$(
        impl Audited for $kind {$(
            fn objects(&self) -> Vec<String> {
                let $it = self;
                $names.into_iter().collect()
            }
            $(fn is_dry_run(&self) -> bool {
                self.$flag
            })?
        )?}
    )*};
}

/// Expands the `audit` column of the method table.
macro_rules! audit_impls {
    ($(
        $method:literal => $role:ident, $relaying:ident $(, rest: $rest:tt)? $(, audit: $audit:tt)?;
    )*) => {
        $($(audited! $audit)?)*
    };
}

crate::method_table!(audit_impls);

fn named(collection: &str, name: &str) -> Option<String> {
    (!name.is_empty()).then(|| format!("{collection}/{name}"))
}

fn resource(resource: Option<&v1::Resource>) -> Option<String> {
    resource.map(|resource| resource.name.clone()).filter(|name| !name.is_empty())
}

fn step(step: &Step) -> Vec<String> {
    match step {
        Step::Create(request) => request.objects(),
        Step::Update(request) => request.objects(),
        Step::Delete(request) => request.objects(),
    }
}

fn static_mac(bridge: &str, mac: &str, vid: Option<u32>) -> String {
    let vid = vid.map_or_default(|vid| format!("/{vid}"));
    format!("staticMacs/{bridge}/{mac}{vid}")
}

fn flushed(scope: &Scope) -> String {
    match scope {
        Scope::Port(port) => format!("ports/{port}"),
        Scope::Bridge(bridge) => format!("bridges/{bridge}"),
        Scope::GatewayBridge(scope) => format!("gatewayBridges/{}", scope.gateway_bridge),
        Scope::All(_) => "host".to_owned(),
    }
}

fn drilled(target: &Target) -> Option<String> {
    match target {
        Target::Host(host) => named("members", host),
        Target::Trunk(trunk) => named("trunks", trunk),
    }
}
