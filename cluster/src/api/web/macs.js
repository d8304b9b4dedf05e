// Where a MAC is, and where it has been.

import { Refused, askEach, get, list, merged } from "./api.js";
import { compare, count, duration, preciseClock, word } from "./format.js";
import { card, code, link, missing, note, pagedTable, table } from "./widgets.js";

/** The API finds only whole addresses. For a part of one, the page looks through so many entries of each host. */
const SCANNED = 50000;
const HISTORY = 50;

const digits = (mac) => mac.replace(/[\s:.-]/g, "").toLowerCase();

/** The digits of a MAC or of a part, however it is punctuated. Six groups may lack their leading zeros. */
function wanted(text = "") {
  const groups = text.trim().split(/[:-]/);
  const found = digits(groups.length === 6 && groups.every(Boolean) ? groups.map((group) => group.padStart(2, "0")).join("") : text);
  if (!/^[0-9a-f]{0,12}$/.test(found)) throw new Refused(400, `"${text}" is not a MAC or a part of one, such as 52:54:00:12:ab:cd or abcd.`);
  return found;
}

async function load({ cluster, hosts, query: { mac: typed, bridge, vid, port } }) {
  const part = wanted(typed);
  const mac = part.length === 12 ? part.match(/../g).join(":") : undefined;
  const read = async (host) => {
    const entries = await list("macs", "macs", { host, mac, bridge, vid, port }, SCANNED);
    const events = mac ? (await get("macHistory", { host, mac, bridge, limit: HISTORY })).events : [];
    return { entries: entries.filter((entry) => digits(entry.mac).includes(part)), isCut: entries.length >= SCANNED, events };
  };
  const all = await askEach(cluster, hosts, read);
  // A bridge or port need not be on every host.
  const answers = all.some(({ value }) => value) ? all.filter(({ status }) => status !== 404) : all;
  return {
    mac, answers, at: Date.now(),
    entries: merged(answers, ({ entries }) => entries).sort((a, b) => (a.mac > b.mac) - (a.mac < b.mac) || compare(a.bridge, b.bridge)),
    events: merged(answers, ({ events }) => events).sort((a, b) => Date.parse(a.time) - Date.parse(b.time)).reverse(),
  };
}

const place = (one) => one && `${one.port}${one.vid ? `, VLAN ${one.vid}` : ""}`;

function render(context, { mac, answers, at, entries, events }) {
  const columns = [
    { title: "MAC", cell: ({ mac }) => link("macs", { mac, host: context.query.host }, code(mac)) },
    { title: "Bridge", cell: ({ bridge }) => bridge },
    { title: "Host", cell: ({ host }) => host },
    { title: "Behind", cell: ({ port }) => port },
    { title: "VLAN", kind: "number", cell: ({ vid, payloadVid }) => vid ?? payloadVid },
    { title: "Origin", cell: ({ origin, controller }) => controller || word(origin) },
    { title: "Idle at most", kind: "number", cell: ({ idleMax, controller }) => !controller && idleMax && duration(idleMax) },
  ];
  const history = [
    { title: "Time", cell: ({ time }) => preciseClock(time) },
    { title: "Host", cell: ({ host }) => host },
    { title: "Bridge", cell: ({ mac }) => mac.bridge },
    { title: "Change", cell: ({ action }) => action },
    { title: "From", cell: ({ mac }) => place(mac.from) },
    { title: "To", cell: ({ mac }) => place(mac.to) },
    { title: "Why", kind: "text", cell: ({ mac }) => mac.why },
  ];
  return [
    card("MAC table", `${count(entries.length)} found at ${preciseClock(at).slice(0, -4)}`, missing(answers),
      answers.filter(({ value }) => value?.isCut).map(({ host }) =>
        note(`Only the first ${count(SCANNED)} entries of ${host} were searched. Give a whole MAC, or a bridge, VLAN or port.`)),
      pagedTable(context, columns, entries, "No entry matches.")),
    mac && card(`History of ${mac}`, "", table(history, events, "No host has recorded a change.")),
  ];
}

const fields = [
  { name: "mac", label: "MAC", hint: "a whole address or any part" },
  { name: "bridge", label: "Bridge", isShort: true },
  { name: "vid", label: "VLAN", isShort: true },
  { name: "port", label: "Port", isShort: true },
  { name: "host" },
];

// A search may read whole tables, so it is not repeated unasked.
export default { title: "MACs", fields, load, render, isOnRequest: true };
