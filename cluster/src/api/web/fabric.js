// The control plane of each gateway, and the VTEPs, routes and MACs that come from it.

import { askEach, get, merged } from "./api.js";
import { compare, count, word } from "./format.js";
import { badge, card, code, link, matches, missing, note, pagedTable, prose, quiet, table } from "./widgets.js";

/** Entries that are read from each host at each refresh. */
const MOST = 5000;

const STATES = { STATE_UP: "good", STATE_STALE: "warn", STATE_DOWN: "bad" };

const host = { title: "Host", cell: ({ host }) => host };
const vni = { title: "VNI", kind: "number", cell: ({ vni }) => vni };
const bridge = { title: "Bridge", cell: ({ bridge }) => bridge };
const mac = { title: "MAC", cell: ({ mac }) => link("macs", { mac }, code(mac)) };

const LISTS = {
  "": { title: "External VTEPs", kind: "KIND_PEERS", key: "peers", columns: [host, vni, bridge, { title: "VTEP", cell: ({ vtep }) => vtep }] },
  remote: {
    title: "Remote MACs", kind: "KIND_REMOTE_MACS", key: "macs",
    columns: [host, vni, bridge, mac,
      { title: "Behind", cell: ({ vteps, activeVtep }) => vteps.map((vtep) => [vtep === activeVtep ? vtep : quiet(vtep), " "]) },
      { title: "Addresses", cell: ({ addresses }) => addresses.join(", ") }],
  },
  local: { title: "Advertised MACs", kind: "KIND_LOCAL_MACS", key: "macs", columns: [host, vni, bridge, mac] },
  routes: {
    title: "Underlay routes", kind: "KIND_ROUTES", key: "routes",
    columns: [host, { title: "To", cell: ({ to }) => to }, { title: "Via", cell: ({ hops }) => hops }],
  },
};

const chosen = ({ list }) => (Object.hasOwn(LISTS, list ?? "") ? LISTS[list ?? ""] : LISTS[""]);

async function load({ cluster, hosts, query }) {
  const { kind, key } = chosen(query);
  const read = async (host) => {
    const [status, page] = await Promise.all([get("fabric", { host }), get("fabricEntries", { host, kind, vni: query.vni, pageSize: MOST })]);
    const bridges = new Map(status.site?.bridges.map(({ vni, bridge }) => [vni, bridge]));
    const entries = page[key].map((entry) =>
      ({ ...entry, bridge: bridges.get(entry.vni), hops: entry.via?.map(({ address, link }) => `${address} on ${link}`).join(", ") }));
    return { status, entries, isCut: Boolean(page.nextPageToken) };
  };
  return askEach(cluster, hosts, read);
}

function sessions({ establishedSessionCount: up, downSessionCount: down }) {
  if (up === undefined) return quiet("-");
  return down > 0 ? badge("warn", `${up} of ${up + down}`) : count(up);
}

const SUMMARY = [
  host,
  { title: "Zone", cell: ({ zone }) => zone },
  { title: "Source", cell: ({ source }) => source },
  { title: "State", cell: ({ health }) => badge(STATES[health.state] ?? "quiet", word(health.state)) },
  { title: "VTEP", cell: ({ site }) => site.vtep },
  { title: "BGP sessions", kind: "number", cell: sessions },
  { title: "External VTEPs", kind: "number", cell: ({ vtepCount }) => count(vtepCount) },
  { title: "Remote MACs", kind: "number", cell: ({ remoteMacCount }) => count(remoteMacCount) },
  { title: "Advertised MACs", kind: "number", cell: ({ localMacCount }) => count(localMacCount) },
  { title: "Routes", kind: "number", cell: ({ routeCount }) => count(routeCount) },
];

function render(context, answers) {
  const states = merged(answers, ({ status }) => (status.zone ? [status] : []));
  const faults = states.flatMap(({ host, health, problems }) => [health.message, problems].map((error) => ({ host, error })));
  const summary = card("Control plane", "", missing(answers),
    table(SUMMARY, states, prose("No host here is in a tunnel zone with a `controlPlane`, such as EVPN or OVN.")), missing(faults));
  if (states.length === 0) return summary;
  const { title, columns } = chosen(context.query);
  const all = merged(answers, ({ entries }) => entries).sort((a, b) => a.vni - b.vni || compare(a.mac ?? a.vtep ?? a.to, b.mac ?? b.vtep ?? b.to));
  const rows = all.filter((one) => matches(context.query.search, [one.host, one.bridge, one.vtep, one.mac, one.vteps, one.addresses, one.to, one.hops]));
  return [summary, card(title, `${count(rows.length)} of ${count(all.length)}`,
    answers.filter(({ value }) => value?.isCut).map(({ host }) => note(`Only the first ${count(MOST)} entries of ${host} are listed. Give a VNI.`)),
    pagedTable(context, columns, rows, all.length > 0 ? "No entry matches." : "There are none."))];
}

const fields = [
  { name: "search", label: "Find", hint: "an address, MAC or bridge", isLocal: true },
  { name: "list", label: "List", options: Object.fromEntries(Object.entries(LISTS).map(([name, { title }]) => [name, title])) },
  { name: "vni", label: "VNI", isShort: true },
  { name: "host" },
];

export default { title: "Fabric", fields, load, render };
