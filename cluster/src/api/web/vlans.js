// Every VLAN link with its bridge, its forwarder and its traffic.

import { html } from "./dom.js";
import { count, plural, scaled } from "./format.js";
import { colour, forwarding, objects } from "./site.js";
import { lanes } from "./topology.js";
import { vlanRates } from "./traffic.js";
import { badge, card, description, link, matches, missing, pagedTable, quiet, tone } from "./widgets.js";

async function load({ cluster }) {
  const [gatewayBridges, bridges] = await Promise.all([forwarding(cluster, { withVlans: true }), objects(cluster, "bridges")]);
  return { gatewayBridges, bridges, rates: vlanRates(gatewayBridges.flatMap(({ legs }) => legs)) };
}

/** A list such as "10, 20-29" selects by VID, and anything else by text. */
function selector(search = "") {
  const list = search.trim().replace(/^vlans?\s*/i, "").replace(/\s*-\s*/g, "-");
  if (!/^\d+(-\d*)?([\s,]+\d+(-\d*)?)*,?$/.test(list)) return (row) => matches(search, row.texts);
  const ranges = list.split(/[\s,]+/).filter(Boolean).map((range) => range.split("-"));
  return ({ vid }) => ranges.some(([first, last = first]) => vid >= Number(first) && vid <= Number(last || Infinity));
}

function verdict({ vlans }, { gatewayBridge, vid }) {
  const found = vlans?.verdicts.find((one) => one.gatewayBridge === gatewayBridge && one.vids.some(({ first, last }) => vid >= first && vid <= last));
  return found && html("span", { title: found.cause }, badge(tone(found.state), found.state), !found.observed && found.state !== "unknown" && quiet(" assumed"));
}

function render(context, { gatewayBridges, bridges, rates }) {
  const all = gatewayBridges.flatMap(({ links, legs, orphanLabel }) => links.map(({ vlanLink, description }) => {
    const bridge = bridges.get(vlanLink.bridge);
    const forwarders = legs.filter(({ vids }) => vids.has(vlanLink.vid));
    const about = description || bridge?.description;
    const who = forwarders.length > 0 ? forwarders.flatMap(({ host, trunk }) => [host, trunk]) : [orphanLabel];
    const traffic = rates.get(`${vlanLink.gatewayBridge}/${vlanLink.vid}`);
    return { ...vlanLink, vni: bridge?.bridge.vni, traffic, about, forwarders, orphanLabel, texts: [vlanLink.gatewayBridge, vlanLink.bridge, about, ...who] };
  }));
  const rows = all.filter(selector(context.query.search));
  const bits = ({ traffic }) => (traffic ? traffic.rxOctets + traffic.txOctets : 0);
  if (context.query.order === "traffic") rows.sort((a, b) => bits(b) - bits(a));
  const rate = (name) => ({ traffic }) => (traffic?.[name] > 0 ? scaled(traffic[name]) : quiet(traffic ? "0" : "…"));
  const forwarder = ({ host, trunk }) => html("span", { class: "forwarder" }, badge(colour(context, host), host), quiet(trunk));
  const columns = [
    { title: "VLAN", kind: "number", cell: ({ vid, innerVid }) => (innerVid ? `${vid}.${innerVid}` : vid) },
    { title: "Forwarder", cell: ({ forwarders, orphanLabel }) => (forwarders.length > 0 ? forwarders.map(forwarder) : badge("bad", orphanLabel)) },
    { title: "Gateway bridge", cell: ({ gatewayBridge }) => gatewayBridge },
    { title: "Bridge", cell: ({ bridge }) => link("macs", { bridge }, bridge) },
    { title: "VNI", kind: "number", cell: ({ vni }) => vni },
    { title: "In pps", kind: "number", cell: rate("rxPackets") },
    { title: "In bit/s", kind: "number", cell: rate("rxOctets") },
    { title: "Out pps", kind: "number", cell: rate("txPackets") },
    { title: "Out bit/s", kind: "number", cell: rate("txOctets") },
    { title: "Verdict", cell: (row) => verdict(context.cluster, row) },
    { title: "Description", kind: "text", cell: ({ about }) => description(about) },
  ];
  return [
    gatewayBridges.filter(({ vids }) => vids.length > 0).map((one) =>
      card(`Gateway bridge ${one.name}`, plural(one.vids.length, "VLAN"), missing(one.legs), lanes(context, one))),
    card("VLAN links", `${count(rows.length)} of ${count(all.length)}`,
      pagedTable(context, columns, rows, all.length > 0 ? "No VLAN link matches." : "The site has no VLAN link yet.")),
  ];
}

const fields = [
  { name: "search", label: "Find", hint: "100, 200-299, or a bridge, host or description", isLocal: true },
  { name: "order", label: "Order", options: { "": "by VLAN", traffic: "most traffic" }, isLocal: true },
];

export default { title: "VLANs", fields, load, render };
