// The site's objects, and who forwards which of its VLANs.

import { ask, get, list } from "./api.js";
import { compare, expand, shortName } from "./format.js";

const COLOURS = 6;

const cache = { revision: undefined, collections: new Map() };

/** The objects of a collection by short name. They are read again only after a change of the site. */
export async function objects(cluster, collection) {
  const revision = `${cluster.clusterId}/${cluster.revision}`;
  if (cache.revision !== revision) Object.assign(cache, { revision, collections: new Map() });
  const { collections } = cache;
  if (!collections.has(collection)) {
    const resources = await list(collection, "resources", { briefStatus: true, localConditions: true });
    collections.set(collection, new Map(resources.map((resource) => [shortName(resource.name), resource])));
  }
  return collections.get(collection);
}

/** A leg is a trunk on one host. A trunk on a LAG that spans hosts has several. */
async function legs(cluster) {
  const [trunks, lags] = await Promise.all([objects(cluster, "trunks"), objects(cluster, "lags")]);
  const all = [...trunks].flatMap(([name, { trunk }]) => {
    const hosts = trunk.lag ? lags.get(trunk.lag)?.lag.members.map(({ host }) => host) ?? [] : [trunk.host];
    return [...new Set(hosts)].filter(Boolean)
      .map((host) => ({ trunk: name, host, gatewayBridge: trunk.gatewayBridge, interface: trunk.lag || trunk.interface }));
  });
  return all.sort((a, b) => compare(a.host, b.host) || compare(a.trunk, b.trunk));
}

/** The members that are gateways or have a trunk. */
export async function gateways(cluster) {
  const withTrunk = new Set((await legs(cluster)).map(({ host }) => host));
  return cluster.members.filter(({ name, role }) => role === "MEMBER_ROLE_GATEWAY" || withTrunk.has(name)).map(({ name }) => name);
}

/** The class that gives a gateway its colour, which is the same in every view. */
export const colour = ({ gateways }, host) => (gateways.includes(host) ? `host-${gateways.indexOf(host) % COLOURS}` : "quiet");

/** Each gateway bridge with its VLAN links, their VIDs, and its legs with the VIDs that they forward now. */
export async function forwarding(cluster, { withVlans } = {}) {
  const withPort = async (leg) => {
    const { value, error } = await ask(cluster, leg.host, (host) => get("ports", { host, port: `trunks/${leg.trunk}`, withVlans }));
    return { ...leg, port: value?.ports[0], at: performance.now(), error };
  };
  const [gatewayBridges, allLinks, allLegs] = await Promise.all([
    objects(cluster, "gatewayBridges"), objects(cluster, "vlanLinks"), legs(cluster).then((all) => Promise.all(all.map(withPort))),
  ]);
  return [...gatewayBridges].map(([name, { gatewayBridge, description }]) => {
    const links = [...allLinks.values()].filter(({ vlanLink }) => vlanLink.gatewayBridge === name)
      .sort(({ vlanLink: a }, { vlanLink: b }) => a.vid - b.vid || (a.innerVid ?? 0) - (b.innerVid ?? 0));
    const linked = new Set(links.map(({ vlanLink }) => vlanLink.vid));
    const legs = allLegs.filter((leg) => leg.gatewayBridge === name)
      .map((leg) => ({ ...leg, vids: new Set(expand(leg.port?.forwardingVids ?? []).filter((vid) => linked.has(vid))) }));
    const vids = [...linked];
    const orphans = vids.filter((vid) => !legs.some((leg) => leg.vids.has(vid)));
    // A host that does not answer may forward all the same.
    const orphanLabel = legs.some(({ error }) => error) ? "no forwarder known" : "not forwarded";
    return { name, description, mode: gatewayBridge.mode, links, vids, legs, orphans, orphanLabel };
  });
}
