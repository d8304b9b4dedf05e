// Ports and tunnels with their rates. Bit rates are differences of counters between two readings.

import { askEach, list, merged } from "./api.js";
import { svg } from "./dom.js";
import { compare, count, scaled, shortName, word } from "./format.js";
import { objects } from "./site.js";
import { badge, card, description, link, matches, missing, pagedTable, portState, quiet, tone } from "./widgets.js";

const SAMPLES = 45;
/** Over a longer time than this, a difference is not the present rate. */
const FRESH_SECONDS = 30;

/** By host and port: the last counters, and the bit rates so far. */
let history = new Map();

async function load({ cluster, hosts }) {
  const timed = async (path, host) => (await list(path, path, { host })).map((port) => ({ ...port, at: performance.now() }));
  const [answers, trunks, accessPorts, tunnels] = await Promise.all([
    askEach(cluster, hosts, async (host) => (await Promise.all([timed("ports", host), timed("peers", host)])).flat()),
    ...["trunks", "accessPorts", "tunnels"].map((collection) => objects(cluster, collection)),
  ]);
  const ports = merged(answers).map((port) => {
    const resource = { trunks, accessPorts, tunnels }[port.name.split("/")[0]]?.get(shortName(port.name));
    const key = `${port.host}/${port.name}`;
    return { ...port, key, label: port.port ?? shortName(port.name), about: resource?.description, samples: samples(history.get(key), port) };
  });
  history = new Map(ports.map((port) => [port.key, port]));
  return { answers, ports };
}

function samples(before, now) {
  const seconds = (now.at - before?.at) / 1000;
  if (!(seconds < FRESH_SECONDS)) return [];
  const [rx, tx] = ["rxOctets", "txOctets"].map((key) => Number(BigInt(now.counters[key]) - BigInt(before.counters[key])) * 8 / seconds);
  // Counters fall when they are cleared, or the daemon restarts.
  return rx < 0 || tx < 0 ? [] : [...before.samples, { rx, tx }].slice(-SAMPLES);
}

function sparkline({ samples }) {
  const peak = Math.max(1, ...samples.flatMap(({ rx, tx }) => [rx, tx]));
  const line = (key, kind) => svg("polyline", {
    class: `wire ${kind}`, points: samples.map((sample, index) => `${(SAMPLES - samples.length + index) * 2},${21 - sample[key] / peak * 19}`).join(" "),
  });
  return svg("svg", { class: "sparkline", width: SAMPLES * 2, height: 22, role: "img" },
    svg("title", {}, `In (solid) and out (dashed), peak ${scaled(peak, "bit/s")}`), line("tx", "quiet dashed"), line("rx", "host-0"));
}

const ORDERS = {
  "": (a, b) => (b.role === "ROLE_TRUNK") - (a.role === "ROLE_TRUNK") || ("port" in a) - ("port" in b) || compare(a.key, b.key),
  traffic: ({ rates: a }, { rates: b }) => b.received + b.sent - a.received - a.sent,
  drops: (a, b) => b.rates.dropped - a.rates.dropped || b.droppedPackets - a.droppedPackets,
};

function render(context, { answers, ports }) {
  const rate = (value) => (value > 0 ? scaled(value) : quiet("0"));
  const bits = (key) => ({ samples }) => (samples.length > 0 ? rate(samples.at(-1)[key]) : quiet("…"));
  const kind = (port) => ("port" in port ? "tunnel" : word(port.role));
  const rows = ports.filter((port) => matches(context.query.search, [port.host, port.label, kind(port), word(portState(port)), port.bridge, port.interface, port.about]))
    .sort(Object.hasOwn(ORDERS, context.query.order) ? ORDERS[context.query.order] : ORDERS[""]);
  const columns = [
    { title: "Host", cell: ({ host }) => host },
    { title: "Port", cell: ({ label, about }) => [label, description(about)] },
    { title: "Kind", cell: kind },
    { title: "Via", cell: (port) => port.interface ?? port.remote },
    { title: "Bridge", cell: ({ bridge }) => bridge },
    { title: "State", cell: (port) => badge(tone(portState(port)), word(portState(port))) },
    { title: "In pps", kind: "number", cell: ({ rates }) => rate(rates.received) },
    { title: "In bit/s", kind: "number", cell: bits("rx") },
    { title: "Out pps", kind: "number", cell: ({ rates }) => rate(rates.sent) },
    { title: "Out bit/s", kind: "number", cell: bits("tx") },
    { title: "Trend", cell: sparkline },
    { title: "Dropped", kind: "number", cell: ({ host, label, droppedPackets }) => (droppedPackets > 0 ? link("drops", { host, search: label }, count(droppedPackets)) : quiet("0")) },
    { title: "MACs", kind: "number", cell: ({ host, label, macEntries }) => (macEntries > 0 ? link("macs", { host, port: label }, count(macEntries)) : quiet("0")) },
  ];
  return card("Ports and tunnels", `${count(rows.length)} of ${count(ports.length)}`, missing(answers), pagedTable(context, columns, rows, "No port matches."));
}

const fields = [
  { name: "search", label: "Find", hint: "a port, bridge, state or description", isLocal: true },
  { name: "host" },
  { name: "order", label: "Order", options: { "": "trunks first", traffic: "most traffic", drops: "most drops" }, isLocal: true },
];

export default { title: "Ports", fields, load, render };
