// The timeline of fail-overs and switchovers, and the events around them.

import { askEach, get, merged } from "./api.js";
import { svg } from "./dom.js";
import { clock, count, duration, plural, preciseClock, vlanList } from "./format.js";
import { colour } from "./site.js";
import { badge, card, missing, pagedTable, picture, prose, quiet, table, text, tone } from "./widgets.js";

const KINDS = "host,site,link,lag,tunnel,condition";
const EVENTS = 300;
const TAKEOVERS_LISTED = 50;

const newestFirst = (a, b) => Date.parse(b.time) - Date.parse(a.time);

/**
 * The takeovers that members report, and those in `events`; newest first. Reports have the outcome and outlive
 * their host, and events go further back.
 */
export function takeovers(cluster, events) {
  const all = [
    ...events.filter(({ takeover }) => takeover).map(({ host, takeover }) => ({ ...takeover, to: host })),
    ...cluster.members.flatMap(({ name, takeovers }) => takeovers.map((takeover) => ({ ...takeover, to: name }))),
  ];
  const key = ({ time, from, to, vlans }) => [Date.parse(time), from, to, vlans.gatewayBridge].join(" ");
  return [...new Map(all.map((one) => [key(one), one])).values()].sort(newestFirst);
}

const isFailure = ({ cause }) => cause === "CAUSE_FAILURE";

const kind = (takeover) => (isFailure(takeover) ? "fail-over" : "switchover");

export function takeoverTable(context, rows, more = []) {
  const columns = [
    { title: "Time", cell: ({ time }) => clock(time) },
    { title: "Kind", cell: (one) => badge(isFailure(one) ? "warn" : "quiet", kind(one)) },
    { title: "Forwarder", cell: ({ from, to }) => `${from} → ${to}` },
    { title: "Gap at most", kind: "number", cell: ({ gap }) => duration(gap) },
    { title: "VLANs", kind: "text", cell: ({ vlans }) => [vlanList(vlans.vids, 2), quiet(` of ${vlans.gatewayBridge}`)] },
  ];
  return table([...columns, ...more], rows, "No host has taken over a VLAN.");
}

async function load({ cluster, gateways }) {
  const read = async (host) => {
    // Apart, so that many other events cannot push the takeovers out of the answer.
    const answers = await Promise.all(["takeover", KINDS].map((kinds) => get("events", { host, kinds, limit: EVENTS })));
    return answers.flatMap(({ events }) => events);
  };
  return askEach(cluster, gateways, read);
}

/** A lane for each gateway. An arrow is a takeover, and a tick is a warning or an error. */
function timeline(context, moves, events, since) {
  const hosts = [...new Set([...context.gateways, ...moves.flatMap(({ from, to }) => [from, to])])];
  const times = [...moves, ...events].map(({ time }) => Date.parse(time));
  const now = Math.max(Date.now(), ...times);
  const start = since ?? now - 1.05 * Math.max(now - Math.min(...times), 60000);
  const [left, right, step] = [130, 1080, 54];
  const x = (time) => left + (new Date(time) - start) / (now - start) * (right - left);
  const y = (host) => 34 + hosts.indexOf(host) * step;
  const bottom = hosts.length * step + 14;
  const lane = (host) => [
    text(left - 14, y(host) + 5, "name right", host, 14),
    svg("path", { d: `M${left} ${y(host)}H${right}`, class: `wire ${colour(context, host)}` }),
  ];
  const gridLine = (_, index) => {
    const time = start + index * (now - start) / 5;
    return [svg("path", { d: `M${x(time)} 8V${bottom}`, class: "grid" }), text(x(time), bottom + 16, "small centred", index === 5 ? "now" : clock(time))];
  };
  const mark = ({ time, host, severity, message }) =>
    svg("rect", { x: x(time) - 1.5, y: y(host) - 7, width: 3, height: 14, class: tone(severity) }, svg("title", {}, `${clock(time)} ${message}`));
  const arrow = (move, index) => {
    const [at, from, to] = [x(move.time), y(move.from), y(move.to)];
    const back = Math.sign(from - to);
    const older = moves[index + 1];
    const hasRoom = !older || at - x(older.time) > 60;
    return svg("g", { class: colour(context, move.to), "data-takeover": `${move.from}>${move.to}` },
      svg("title", {}, `${clock(move.time)} ${kind(move)} from ${move.from} to ${move.to}, ${vlanList(move.vlans.vids)}`),
      svg("path", { d: `M${at} ${from}V${to + 9 * back}`, class: `wire ${isFailure(move) ? "thick" : "dashed"}` }),
      svg("path", { d: `M${at} ${to}l-7 ${12 * back}h14z` }),
      hasRoom && text(at - 9, (from + to) / 2 + 4, "small right", duration(move.gap)));
  };
  return picture("Timeline of fail-overs", bottom + 22, Array.from({ length: 6 }, gridLine), hosts.map(lane),
    events.filter(({ severity }) => tone(severity) !== "quiet").map(mark), moves.map(arrow));
}

function render(context, answers) {
  const since = context.query.last > 0 ? Date.now() - context.query.last * 1000 : undefined;
  const isRecent = ({ time }) => !(Date.parse(time) < since);
  const all = merged(answers);
  const moves = takeovers(context.cluster, all).filter(isRecent);
  const events = all.filter((event) => !event.takeover && isRecent(event)).sort(newestFirst);
  const outcome = ({ outcome }) => outcome && `${plural(outcome.announced, "MAC")} announced, ${plural(outcome.duplicates, "duplicate")}`;
  const columns = [
    { title: "Time", cell: ({ time }) => preciseClock(time) },
    { title: "Host", cell: ({ host }) => host },
    { title: "Event", cell: ({ severity, kind, action }) => badge(tone(severity), `${kind} ${action}`) },
    { title: "Object", cell: ({ object }) => object },
    { title: "Message", kind: "text", cell: ({ message }) => prose(message) },
  ];
  return [
    card("Timeline", "An arrow is a takeover, dashed if it was planned. A tick is a warning or an error.",
      missing(answers), timeline(context, moves, events, since)),
    card("Fail-overs and switchovers", moves.length > TAKEOVERS_LISTED && `the latest ${TAKEOVERS_LISTED} of ${count(moves.length)}`,
      takeoverTable(context, moves.slice(0, TAKEOVERS_LISTED), [{ title: "Outcome", cell: outcome }])),
    card("Events of the gateways", `the latest ${EVENTS} of each`, pagedTable(context, columns, events, "Nothing has happened.")),
  ];
}

const options = { "": "all that is kept", 300: "5 minutes", 3600: "1 hour", 86400: "24 hours", 604800: "7 days" };

export default { title: "Fail-overs", fields: [{ name: "last", label: "Period", options, isLocal: true }], load, render };
