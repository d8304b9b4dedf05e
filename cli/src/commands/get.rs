//! `sluice get`: the objects of a site.

mod kinds;
mod vlans;
pub(super) mod vlans_csv;
mod watch;

use std::io::Write;

use bridge_model::catalog::condition::Reason;
use bridge_model::replicated::Object;
use bridge_model::site;
use bridge_model::text::BitRate;
use bridge_model::topology::{Failover, Filter, ObjectRef, Selector, Topology};
use bridge_model::types::Name;
use proto::v1::condition::Severity;
use proto::v1::resource::Spec;
use proto::v1::{
    AdminState, BfdTimers, ExportRequest, GetResourceRequest, Host, ListResourcesRequest,
    ListResourcesResponse, MacLimit, RateLimit, Resource, ResourceStatus, Trunk, Tunnel,
    TunnelZone, host, mac_limit, tunnel_zone,
};

use super::apply::as_json;
use super::check::format_errors;
use super::{interface, ready};
use crate::args::{Get, Listed};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::kind::{self, Kind};
use crate::output::{
    Format, Output, Progress, Report, Table, enum_word, exact_span, vid_ranges, yes_no,
};

/// The label selector, field filter and owner of `get`.
#[derive(Debug, Default)]
struct Criteria {
    selector: Selector,
    filter: Filter,
    owner: Option<Name>,
    /// The bridge of a filter of tunnels, which may carry it by its VNI.
    site: Topology,
}

impl Criteria {
    async fn of(client: &Client, kind: Kind, given: &Get) -> Result<Self, Failure> {
        let filter = given.filter.as_ref().map(|text| Filter::parse(kind, text)).transpose();
        let filter = filter.map_err(|why| Failure::Usage(format!("--filter: {why}")))?;
        let (filter, mut site) = (filter.unwrap_or_default(), Topology::default());
        if let Some(name) = filter.bridge().filter(|_| kind == Kind::Tunnel) {
            match fetch(client, Kind::Bridge, name.as_str()).await {
                Err(failure) if failure.exit() == Exit::NotFound => {}
                bridge => _ = site.put(model(&bridge?)?),
            }
        }
        Ok(Self {
            selector: given.selector.clone().unwrap_or_default(),
            filter,
            site,
            owner: given.owner.clone(),
        })
    }

    /// Whether the resource matches. An object from a newer release that cannot be decoded passes the filter.
    fn matches(&self, resource: &Resource) -> bool {
        let passes =
            || model(resource).ok().is_none_or(|object| self.filter.matches(&self.site, &object));
        self.owner.as_ref().is_none_or(|owner| owner.as_str() == resource.owner)
            && self.selector.matches(&resource.labels)
            && (self.filter.is_empty() || passes())
    }
}

/// The parts of each object's status that a listing needs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    /// The conditions on the object's hosts, and the progress of every host.
    Full,
    /// The same conditions, and only the hosts that lag behind.
    Brief,
    /// No conditions of other hosts, so that the daemon need not ask them.
    Local,
}

/// Shows one object, or those of a kind.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: Get,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let (kind, name) = match given.kind.clone() {
        Listed::Objects(target) => (target.kind, one_name(target.name, given.name.clone())?),
        Listed::Kinds(kinds) => return kinds::run(client, &kinds, &given, out).await,
        Listed::Interfaces(_) if given.watch || given.export || given.selector.is_some() => {
            let why = "interfaces are no objects of the site: --selector, --watch and --export do not apply";
            return Err(Failure::Usage(why.to_owned()));
        }
        Listed::Interfaces(_) if given.filter.is_some() || given.owner.is_some() => {
            let why = "interfaces are no objects of the site: --filter and --owner do not apply";
            return Err(Failure::Usage(why.to_owned()));
        }
        Listed::Interfaces(name) => {
            return interface::get(client, one_name(name, given.name)?, out).await;
        }
        Listed::Vlans(list) => match one_name(list, given.name.clone())? {
            list if !given.watch => return vlans::run(client, list.as_deref(), &given, out).await,
            None => (Kind::VlanLink, None),
            Some(_) => {
                let why = "--watch takes no VLAN list: watch all vlans, or one link such as vlanLinks/gw/100";
                return Err(Failure::Usage(why.to_owned()));
            }
        },
    };
    if name.is_some() && given.selector.is_some() {
        return Err(Failure::Usage("give a name or --selector, not both".to_owned()));
    }
    if name.is_some() && given.filter.is_some() {
        return Err(Failure::Usage("give a name or --filter, not both".to_owned()));
    }
    if name.is_some() && given.owner.is_some() {
        return Err(Failure::Usage("give a name or --owner, not both".to_owned()));
    }
    let wanted = Criteria::of(client, kind, &given).await?;
    if given.watch {
        // Normalise the name to the API's spelling, which differs for a static MAC.
        let name = name.map(|name| kind::resource_name(kind, &name));
        let name = name
            .map(|name| proto::resource::object("name", &name).map_or(name, |it| it.to_string()));
        return watch::run(client, kind, watch::Tracker::new(name, wanted), out).await;
    }
    let shows_hosts = matches!(out.format, Format::Json | Format::Yaml) && !given.export;
    let detail = if shows_hosts { Detail::Full } else { Detail::Brief };
    let list = match &name {
        Some(name) => {
            let resources = vec![fetch(client, kind, name).await?];
            ListResourcesResponse { resources, ..Default::default() }
        }
        None => pages(client, kind, &wanted, detail).await?,
    };
    if given.export {
        return export(list.resources.iter().map(model).collect::<Result<Vec<_>, _>>()?, out);
    }
    let names = list.resources.iter().map(|resource| resource.name.clone()).collect();
    let text = table(kind, &list.resources, out.format).text();
    match list.resources.first().filter(|_| name.is_some()) {
        Some(value) => out.report(&Report { value, names, text })?,
        None => out.report(&Report { value: &list, names, text })?,
    }
    Ok(Exit::Ok)
}

/// Prints objects as a site document.
fn export<W: Write>(
    objects: impl IntoIterator<Item = Object>,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut site = Topology::default();
    for object in objects {
        site.put(object);
    }
    let text = site::to_yaml(&site);
    if matches!(out.format, Format::Json | Format::Name) {
        let names = site.objects().map(|object| object.to_string()).collect();
        out.report(&Report { value: &as_json(&text)?, names, text })?;
    } else {
        out.raw(&text)?;
    }
    Ok(Exit::Ok)
}

/// The site's objects, and the revision at which they were read.
#[derive(Debug)]
pub(super) struct Site {
    pub(super) topology: Topology,
    pub(super) revision: u64,
}

/// Reads the whole site.
pub(super) async fn whole_site(client: &Client) -> Result<Site, Failure> {
    let mut config = client.config();
    let answer = client.call("read the site", config.export(ExportRequest {})).await?;
    let topology = site::parse_objects("the site", &answer.document).map_err(|errors| {
        Failure::Site(format_errors(&errors))
            .advise("if sluiced is newer, use the `sluice` of that release")
    })?;
    Ok(Site { topology, revision: answer.revision })
}

/// Returns the object name, given either as `KIND/NAME` or as `KIND NAME`. Fails if both are given.
pub(super) fn one_name(
    first: Option<String>,
    second: Option<String>,
) -> Result<Option<String>, Failure> {
    match (first, second) {
        (Some(first), Some(second)) => Err(Failure::Usage(format!(
            "two names are given, {first:?} and {second:?}: name one object, or none"
        ))),
        (first, second) => Ok(first.or(second)),
    }
}

/// Reads one object.
pub(super) async fn fetch(client: &Client, kind: Kind, name: &str) -> Result<Resource, Failure> {
    let name = kind::resource_name(kind, name);
    let task = format!("read {name}");
    let mut config = client.config();
    client.call(&task, config.get_resource(GetResourceRequest { name })).await
}

/// Reads an object in order to change it. Returns the default fail-over timers if the site stores none.
pub(super) async fn fetch_or_default(
    client: &Client,
    kind: Kind,
    name: &str,
) -> Result<Resource, Failure> {
    let is_failover = ObjectRef::new(kind, name) == Failover::reference();
    match fetch(client, kind, name).await {
        Err(failure) if is_failover && failure.exit() == Exit::NotFound => {
            Ok((&Object::Failover(Failover::DEFAULT)).into())
        }
        fetched => fetched,
    }
}

/// Converts an API resource into a model object, whose fields match the site file.
pub(super) fn model(resource: &Resource) -> Result<Object, Failure> {
    proto::resource::read("resource", resource).map_err(|bad| {
        let (field, why) = (bad.field, bad.description);
        let reason = format!(
            "{field}: {why}; if sluiced is newer, use the `sluice` of that release, or -o yaml"
        );
        Failure::Encode { format: "an object of the site file", reason }
    })
}

/// Reads all objects of a kind.
pub(super) async fn list(client: &Client, kind: Kind) -> Result<ListResourcesResponse, Failure> {
    select(client, kind, &Selector::default()).await
}

/// Reads the objects of a kind that `selector` matches, page by page.
pub(super) async fn select(
    client: &Client,
    kind: Kind,
    selector: &Selector,
) -> Result<ListResourcesResponse, Failure> {
    let wanted = Criteria { selector: selector.clone(), ..Criteria::default() };
    pages(client, kind, &wanted, Detail::Local).await
}

async fn pages(
    client: &Client,
    kind: Kind,
    wanted: &Criteria,
    detail: Detail,
) -> Result<ListResourcesResponse, Failure> {
    let task = format!("list {}", kind.collection());
    let progress = Progress::start(&task);
    let mut config = client.config();
    let mut all = ListResourcesResponse::default();
    loop {
        let request = ListResourcesRequest {
            kind: kind::resource_kind(kind).into(),
            page_size: 0,
            page_token: std::mem::take(&mut all.next_page_token),
            label_selector: wanted.selector.to_string(),
            filter: wanted.filter.to_string(),
            brief_status: detail != Detail::Full,
            local_conditions: detail == Detail::Local,
            owner: wanted.owner.as_ref().map_or_default(ToString::to_string),
        };
        let page = client.call(&task, config.list_resources(request)).await?;
        // Filter on the client too, because release 0.1.0 ignores the selector and the filter.
        all.resources.extend(page.resources.into_iter().filter(|it| wanted.matches(it)));
        progress.set_message(&format!("{task}: {} so far", all.resources.len()));
        all.revision = page.revision;
        all.next_page_token = page.next_page_token;
        if all.next_page_token.is_empty() {
            return Ok(all);
        }
    }
}

fn headings(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::Host => &["NAME", "VTEP", "UNDERLAY", "ROUTES"],
        Kind::Bridge => &[
            "NAME",
            "VNI",
            "EFFECTIVE MTU",
            "AGEING",
            "MAC LIMIT",
            "TRANSPARENT",
            "SUPPRESSION",
            "MSS CLAMP",
            "ADMIN",
        ],
        Kind::GatewayBridge => &["NAME", "MODE", "TRANSIT", "RESERVED", "ADMIN"],
        Kind::Trunk => {
            &["NAME", "GATEWAY BRIDGE", "HOST", "INTERFACE", "ALLOWED", "NATIVE", "TPID", "ADMIN"]
        }
        Kind::VlanLink => &["NAME", "GATEWAY BRIDGE", "VID", "INNER VID", "BRIDGE", "JOIN"],
        Kind::AccessPort => &["NAME", "BRIDGE", "HOST", "INTERFACE", "MAC LIMIT", "ADMIN"],
        Kind::Lag => &["NAME", "MEMBERS"],
        Kind::StaticMac => {
            &["NAME", "BRIDGE", "MAC", "PORT", "VID", "INNER VID", "PAYLOAD VID", "ADDRESSES"]
        }
        Kind::TunnelZone => {
            &["NAME", "KIND", "HOSTS", "IP VERSION", "UDP PORT", "UDP CHECKSUM", "DSCP", "BFD"]
        }
        Kind::Tunnel => &["NAME", "ZONE", "REMOTE", "BRIDGES", "BFD"],
        Kind::Failover => &["NAME", "HEARTBEAT INTERVAL", "MULTIPLIER"],
    }
}

/// Builds the table of objects, including whether each is programmed.
fn table(kind: Kind, resources: &[Resource], format: Format) -> Table {
    let mut all = headings(kind).to_vec();
    let has_owners = resources.iter().any(|resource| !resource.owner.is_empty());
    all.extend(has_owners.then_some("OWNER"));
    let has_security = resources.iter().any(|resource| {
        matches!(&resource.spec, Some(Spec::AccessPort(port)) if port.isolated() || port.source_guard.is_some())
    });
    all.extend(has_security.then_some(["SOURCE GUARD", "ISOLATED"]).into_iter().flatten());
    all.push("PROGRAMMED");
    if kind == Kind::VlanLink {
        all.extend(["READY", "FORWARDER", "VNI"]);
    }
    all.push("CONDITION");
    if format == Format::Wide {
        if matches!(kind, Kind::AccessPort | Kind::VlanLink) {
            all.extend(["INGRESS LIMIT", "EGRESS LIMIT"]);
        }
        all.extend(["DESCRIPTION", "LABELS"]);
    }
    let mut table = Table::new(&all);
    for resource in resources {
        let mut cells = vec![short(&resource.name).to_owned()];
        let status = resource.status.as_ref();
        let mtu = status.and_then(|status| status.effective_mtu);
        cells.extend(resource.spec.as_ref().map_or_default(|spec| cells_of(spec, mtu)));
        cells.resize(headings(kind).len(), String::new());
        cells.extend(has_owners.then(|| resource.owner.clone()));
        if let Some(Spec::AccessPort(port)) = resource.spec.as_ref().filter(|_| has_security) {
            cells.extend([source_guard(port), yes_no(port.isolated()).to_owned()]);
        }
        cells.push(status.map_or_default(programmed));
        if kind == Kind::VlanLink {
            cells.extend(ready::cells(status.and_then(|status| status.readiness.as_ref())));
        }
        let worst = status.and_then(|status| status.conditions.first());
        cells.push(worst.map_or_else(String::new, |worst| match worst.severity() {
            Severity::Info | Severity::Unspecified => worst.reason.clone(),
            Severity::Warning | Severity::Error => format!("{}: {}", worst.reason, worst.message),
        }));
        if format == Format::Wide {
            cells.extend(rate_limit_cells(resource).into_iter().flatten());
            cells.extend(metadata_cells(resource));
        }
        table.row(cells);
    }
    table
}

fn source_guard(port: &proto::v1::AccessPort) -> String {
    match port.source_guard.as_ref().map(|guard| guard.addresses.as_slice()) {
        None => "off".to_owned(),
        Some([]) => "link-local".to_owned(),
        Some([first, second, rest @ ..]) if !rest.is_empty() => {
            format!("{first},{second},+{}", rest.len())
        }
        Some(addresses) => addresses.join(","),
    }
}

/// Formats the ingress and egress limit, for the kinds that have them.
fn rate_limit_cells(resource: &Resource) -> Option<[String; 2]> {
    let limit = match resource.spec.as_ref()? {
        Spec::AccessPort(port) => port.rate_limit,
        Spec::VlanLink(link) => link.rate_limit,
        _ => return None,
    };
    let RateLimit { ingress, egress } = limit.unwrap_or_default();
    let rate = |bits: Option<u64>| Some(BitRate::new(bits?).ok()?.to_string());
    Some([ingress, egress].map(|bits| rate(bits).unwrap_or_default()))
}

fn metadata_cells(resource: &Resource) -> [String; 2] {
    let labels = resource.labels.iter().map(|(key, value)| format!("{key}={value}"));
    [resource.description.clone(), labels.collect::<Vec<_>>().join(",")]
}

/// Whether a host of the object does not answer.
pub(super) fn has_silent_host(status: &ResourceStatus) -> bool {
    status.conditions.iter().any(|found| found.reason == Reason::MemberSilent.word())
}

/// Formats the PROGRAMMED cell: this host's state, unless another host is silent or refuses the revision.
pub(super) fn programmed(status: &ResourceStatus) -> String {
    if has_silent_host(status) {
        return "unknown".to_owned();
    }
    match status.hosts.iter().find(|host| !host.programmed && !host.refusal.is_empty()) {
        Some(refusing) if status.programmed => format!("not on {}", refusing.host),
        _ => yes_no(status.programmed).to_owned(),
    }
}

/// A resource name without its collection.
fn short(name: &str) -> &str {
    name.split_once('/').map_or(name, |(_, name)| name)
}

fn cells_of(spec: &Spec, effective_mtu: Option<u32>) -> Vec<String> {
    let vid = |vid: Option<u32>| vid.map_or_else(String::new, |vid| vid.to_string());
    match spec {
        Spec::Host(host) => host_cells(host),
        Spec::Bridge(bridge) => vec![
            vid(bridge.vni),
            vid(effective_mtu),
            exact_span(bridge.ageing.as_ref()),
            limit(bridge.mac_limit.as_ref()),
            yes_no(bridge.transparent).to_owned(),
            yes_no(bridge.neighbor_suppression).to_owned(),
            yes_no(bridge.mss_clamp).to_owned(),
            admin(bridge.admin()),
        ],
        Spec::GatewayBridge(gateway) => vec![
            enum_word(gateway.mode().as_str_name(), "MODE_"),
            yes_no(gateway.transit).to_owned(),
            gateway
                .reserved
                .iter()
                .map(|policy| format!("{} {}", policy.action, policy.address))
                .collect::<Vec<_>>()
                .join(","),
            admin(gateway.admin()),
        ],
        Spec::Trunk(trunk) => trunk_cells(trunk),
        Spec::VlanLink(link) => vec![
            link.gateway_bridge.clone(),
            link.vid.to_string(),
            vid(link.inner_vid),
            link.bridge.clone(),
            yes_no(link.join).to_owned(),
        ],
        Spec::AccessPort(port) => vec![
            port.bridge.clone(),
            port.host.clone(),
            port.interface.clone(),
            limit(port.mac_limit.as_ref()),
            admin(port.admin()),
        ],
        Spec::Lag(lag) => {
            let members =
                lag.members.iter().map(|link| format!("{}/{}", link.host, link.interface));
            vec![members.collect::<Vec<_>>().join(",")]
        }
        Spec::StaticMac(entry) => vec![
            entry.bridge.clone(),
            entry.mac.clone(),
            entry.port.clone(),
            vid(entry.vid),
            vid(entry.inner_vid),
            vid(entry.payload_vid),
            entry.addresses.join(","),
        ],
        Spec::TunnelZone(zone) => zone_cells(zone),
        Spec::Tunnel(tunnel) => vec![
            tunnel.zone.clone(),
            tunnel.remote.clone(),
            carried(tunnel),
            bfd(tunnel.bfd.as_ref()),
        ],
        Spec::Failover(timers) => {
            vec![exact_span(timers.heartbeat_interval.as_ref()), timers.multiplier.to_string()]
        }
    }
}

/// Formats the bridges that a tunnel selects by VNI, and those that it names.
fn carried(tunnel: &Tunnel) -> String {
    let selected = tunnel.vnis.iter().map(|vnis| format!("vnis={vnis}"));
    let named = (!tunnel.bridges.is_empty()).then(|| tunnel.bridges.join(","));
    selected.chain(named).collect::<Vec<_>>().join("+")
}

fn trunk_cells(trunk: &Trunk) -> Vec<String> {
    let carrier = match trunk.lag.as_str() {
        "" => trunk.interface.clone(),
        lag => kind::resource_name(Kind::Lag, lag),
    };
    let allowed = match vid_ranges(&trunk.allowed) {
        _ if trunk.allowed_none() => "none".to_owned(),
        all if all.is_empty() => "linked".to_owned(),
        list => list,
    };
    vec![
        trunk.gateway_bridge.clone(),
        trunk.host.clone(),
        carrier,
        allowed,
        trunk.native_vid.map_or_else(String::new, |vid| vid.to_string()),
        format!("{:#06x}", trunk.tpid),
        admin(trunk.admin()),
    ]
}

fn host_cells(host: &Host) -> Vec<String> {
    let link = |link: &host::UnderlayLink| {
        let vlan = link.vlan.map_or_else(String::new, |vlan| format!(":{vlan}"));
        let on = if link.lag.is_empty() { &link.interface } else { &link.lag };
        format!("{on}{vlan} {}", link.addresses.join(" "))
    };
    let route = |route: &host::Route| format!("{} via {}", route.to, route.via.join(" "));
    vec![
        host.vtep.join(","),
        host.underlay.iter().map(link).collect::<Vec<_>>().join(", "),
        host.routes.iter().map(route).collect::<Vec<_>>().join(", "),
    ]
}

fn zone_cells(zone: &TunnelZone) -> Vec<String> {
    let is_udp = zone.kind() == tunnel_zone::Kind::Vxlan;
    let udp = |text: String| if is_udp { text } else { String::new() };
    vec![
        enum_word(zone.kind().as_str_name(), "KIND_"),
        zone.hosts.join(","),
        enum_word(zone.ip_version().as_str_name(), "IP_VERSION_"),
        udp(zone.udp_port.to_string()),
        udp(enum_word(zone.udp_checksum().as_str_name(), "UDP_CHECKSUM_")),
        zone.dscp.clone(),
        bfd(zone.bfd.as_ref()),
    ]
}

/// Formats BFD timers as `100ms x 3`, or `off`.
fn bfd(timers: Option<&BfdTimers>) -> String {
    timers.map_or_else(
        || "off".to_owned(),
        |timers| format!("{} x {}", exact_span(timers.interval.as_ref()), timers.multiplier),
    )
}

fn admin(state: AdminState) -> String {
    enum_word(state.as_str_name(), "ADMIN_STATE_")
}

fn limit(limit: Option<&MacLimit>) -> String {
    limit.map_or_else(String::new, |limit| {
        let policy = match limit.policy() {
            mac_limit::Policy::Drop => " drop",
            mac_limit::Policy::Forward | mac_limit::Policy::Unspecified => "",
        };
        format!("{}{policy}", limit.entries)
    })
}

#[cfg(test)]
mod tests;
