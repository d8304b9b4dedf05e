// Two pictures of a gateway bridge: its cables and tunnels, and who forwards each of its VLANs.

import { svg } from "./dom.js";
import { collapse, compare, count, plural, rangeList, scaled, shortName, word } from "./format.js";
import { colour } from "./site.js";
import { address, picture, portState, text, tone } from "./widgets.js";

const ROW = 92;
const TOP = 26;
const PEER_ROW = 46;
const PEERS_SHOWN = 5;
/** The most labels that fit on the VLAN axis. */
const AXIS_LABELS = 16;
const SWITCH = { x: 1, width: 190 };
const GATEWAY = { x: 490, width: 250 };
const PEER = { x: 929, width: 190 };

const end = ({ x, width }) => x + width;

const rates = ({ rates }) => `in ${scaled(rates.received, "pps")} · out ${scaled(rates.sent, "pps")}`;

const box = ({ x, width }, y, height, kind = "") => svg("rect", { x, y, width, height, rx: 8, class: `box ${kind}` });

/** Switch, trunks, gateways and tunnel peers, from left to right. `hosts` has each gateway's answers by name. */
export function diagram(context, bridge, hosts) {
  const names = [...new Set(bridge.legs.map(({ host }) => host))];
  const peers = farEnds(names, hosts);
  const height = Math.max(bridge.legs.length * ROW, peers.length * PEER_ROW);
  const middle = (index, all) => TOP + (index + 0.5) * height / all;
  const legs = bridge.legs.map((leg, index) => ({ ...leg, y: middle(index, bridge.legs.length) }));
  const gateways = names.map((name) => {
    const own = legs.filter(({ host }) => host === name);
    return { name, ...hosts.get(name), top: own[0].y - 38, bottom: own.at(-1).y + 38 };
  });
  return picture(`Topology of ${bridge.name}`, TOP + height,
    text(SWITCH.x, 14, "heading", "Physical network"),
    text(GATEWAY.x, 14, "heading", "Gateways"),
    peers.length > 0 && text(PEER.x, 14, "heading", "Overlay"),
    box(SWITCH, TOP + 8, height - 16),
    legs.map((leg) => trunk(context, leg, hosts.get(leg.host)?.value?.neighbors ?? [])),
    peers.map((peer, index) => farEnd(peer, middle(index, peers.length), gateways)),
    gateways.map((one) => gateway(context, one)));
}

function trunk(context, { trunk, host, interface: device, port, vids, y }, neighbors) {
  const neighbor = neighbors.find(({ port }) => port === `trunks/${trunk}`);
  const isForwarding = port?.state === "STATE_FORWARDING";
  const state = isForwarding ? `forwards ${plural(vids.size, "VLAN")}` : word(portState(port));
  const kind = isForwarding ? colour(context, host) : tone(portState(port));
  const centre = (end(SWITCH) + GATEWAY.x) / 2;
  return svg("g", { "data-trunk": `${host}/${trunk}` },
    neighbor
      ? [text(SWITCH.x + 14, y - 3, "name", neighbor.systemName || neighbor.chassisId, 19), text(SWITCH.x + 14, y + 15, "small", neighbor.portId, 24)]
      : text(SWITCH.x + 14, y + 4, "small", port ? "no LLDP neighbour" : ""),
    svg("path", { d: `M${end(SWITCH)} ${y}H${GATEWAY.x}`, class: `wire ${kind} ${isForwarding ? "thick" : "dashed"}` }),
    text(centre, y - 11, `name centred ${kind}`, state),
    text(centre, y + 20, "small centred", `${trunk} on ${device}`, 42),
    isForwarding && text(centre, y + 36, "small centred", rates(port)));
}

function gateway(context, { name, value, top, bottom }) {
  const [x, y] = [GATEWAY.x + 16, (top + bottom) / 2];
  const status = value?.status;
  const isDrained = context.cluster.members.some((member) => member.name === name && member.drain);
  const health = status ? tone(status.health) : "bad";
  const facts = status && [
    `ports ${count(status.ports.up)}/${count(status.ports.total)}`,
    status.peers && `tunnels ${count(status.peers.up)}/${count(status.peers.total)}`,
    plural(status.macTable.entries, "MAC"),
  ];
  return svg("a", { href: address("ports", { host: name }), "data-host": name },
    box(GATEWAY, top, bottom - top, status ? "" : "bad dashed"),
    svg("circle", { cx: x + 5, cy: y - 18, r: 5, class: colour(context, name) }),
    text(x + 17, y - 13, "name", name, 16),
    text(end(GATEWAY) - 16, y - 13, `name right ${health}`, status ? (isDrained ? "drained" : word(status.health)) : "no answer"),
    status && [
      text(x, y + 8, "small", facts.filter(Boolean).join(" · ")),
      text(x, y + 25, "small", rates(status)),
    ]);
}

/** The tunnel peers beside the gateways, those in trouble first. What does not fit becomes one. */
function farEnds(gateways, hosts) {
  const byName = new Map();
  for (const host of gateways) {
    for (const { name, role, kind, remote, state } of hosts.get(host)?.value?.peers ?? []) {
      if (role === "ROLE_HOST" && gateways.includes(shortName(name))) continue;
      const detail = `${word(kind).toUpperCase()} ${remote}`;
      if (!byName.has(name)) byName.set(name, { title: shortName(name), detail, tunnels: [] });
      byName.get(name).tunnels.push({ host, state });
    }
  }
  const isTroubled = ({ tunnels }) => tunnels.some(({ state }) => state !== "STATE_UP");
  const all = [...byName.values()].sort((a, b) => isTroubled(b) - isTroubled(a) || compare(a.title, b.title));
  if (all.length <= PEERS_SHOWN) return all;
  const rest = all.splice(PEERS_SHOWN - 1);
  const tunnels = gateways.flatMap((host) => {
    const own = rest.flatMap(({ tunnels }) => tunnels).filter((tunnel) => tunnel.host === host);
    return own.find(({ state }) => state !== "STATE_UP") ?? own.slice(0, 1);
  });
  const troubled = rest.filter(isTroubled).length;
  return [...all, { title: `${count(rest.length)} more peers`, detail: troubled ? `${count(troubled)} not up` : "all up", tunnels }];
}

function farEnd({ title, detail, tunnels }, y, gateways) {
  const bend = (end(GATEWAY) + PEER.x) / 2;
  const wire = ({ host, state }) => {
    const { top, bottom } = gateways.find(({ name }) => name === host);
    const from = (top + bottom) / 2;
    const kind = state === "STATE_UP" ? "good" : `${tone(state)} dashed`;
    return svg("path", { d: `M${end(GATEWAY)} ${from}C${bend} ${from} ${bend} ${y} ${PEER.x} ${y}`, class: `wire ${kind}` },
      svg("title", {}, `${host} to ${title}: ${word(state)}`));
  };
  return svg("g", { "data-peer": title }, tunnels.map(wire), box(PEER, y - 20, 40),
    text(PEER.x + 14, y - 3, "name", title, 19), text(PEER.x + 14, y + 13, "small", detail, 26));
}

/** The indexes of the VIDs that the axis names: all of a few, and otherwise the roundest that have room. */
function labelled(vids) {
  const [chosen, room] = [[], vids.length / AXIS_LABELS];
  for (const unit of [1000, 500, 100, 50, 10, 5, 1]) {
    vids.forEach((vid, index) => {
      if (vid % unit === 0 && chosen.every((other) => Math.abs(other - index) >= room)) chosen.push(index);
    });
    if (room > 1 && chosen.length >= AXIS_LABELS / 4) break;
  }
  return chosen.sort((a, b) => a - b);
}

/** A lane for each leg over the linked VLANs in their order, so that one VLAN is as legible as 4094. */
export function lanes(context, { name, vids, legs, orphans, orphanLabel }) {
  const [left, right, step] = [end(SWITCH), PEER.x - 14, 22];
  const x = (index) => left + index * (right - left) / vids.length;
  const isShared = (host) => legs.filter((leg) => leg.host === host).length > 1;
  const rows = legs.map(({ host, trunk, vids, error }) =>
    ({ label: isShared(host) ? `${host} ${trunk}` : host, kind: colour(context, host), own: vids, error }));
  if (orphans.length > 0) rows.push({ label: orphanLabel, kind: "bad", own: new Set(orphans) });
  const lane = ({ label, kind, own, error }, row) => {
    const y = row * step + 2;
    const runs = collapse(vids.flatMap((vid, index) => (own.has(vid) ? [index] : [])));
    // A few VLANs among thousands still get visible marks. Many get their true share, which shows as a shade.
    const narrowest = runs.length < 100 ? 2 : 0;
    const marks = runs.map(({ first, last }) => `M${x(first)} ${y}h${Math.max(x(last + 1) - x(first), narrowest)}v16H${x(first)}z`);
    return svg("g", { "data-lane": label },
      text(left - 12, y + 13, `right ${kind === "bad" ? "name bad" : ""}`, label, 22),
      svg("rect", { x: left, y, width: right - left, height: 16, class: "track" }),
      svg("path", { d: marks.join(""), class: kind }),
      text(PEER.x, y + 13, "small", own.size ? rangeList(collapse([...own]), 4) : (error ? "unknown" : "none"), 32));
  };
  const tick = (index) => text(x(index + 0.5), rows.length * step + 13, "small centred", String(vids[index]));
  return picture(`Forwarders of the VLANs of ${name}`, rows.length * step + 18,
    rows.map(lane), text(left - 12, rows.length * step + 13, "small right", "VLAN"), labelled(vids).map(tick));
}
