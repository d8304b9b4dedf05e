// Why frames were dropped, and what to do about it.

import { askEach, get, merged } from "./api.js";
import { html } from "./dom.js";
import { clock, count, plural, scaled } from "./format.js";
import { badge, card, code, matches, missing, pagedTable, prose, quiet } from "./widgets.js";

/** Worst first, with their tones. */
const SEVERITIES = { bug: "bad", attack: "bad", capacity: "bad", config: "warn", expected: "quiet" };
const VLANS_SHOWN = 10;

const load = ({ cluster, hosts }) => askEach(cluster, hosts, (host) => get("drops", { host }));

function vlans(unknown) {
  const shown = unknown.slice(0, VLANS_SHOWN).map(({ vid, frames }) => `VLAN ${vid}: ${plural(frames, "frame")}`);
  return shown.join(", ") + (unknown.length > VLANS_SHOWN ? `, and ${count(unknown.length - VLANS_SHOWN)} more VLANs` : "");
}

function render(context, answers) {
  const rank = ({ severity }) => Object.keys(SEVERITIES).indexOf(severity);
  const all = merged(answers, ({ drops }) => drops);
  const rows = all.filter(({ host, port, reason, severity }) => matches(context.query.search, [host, port, reason, severity]))
    .sort((a, b) => rank(a) - rank(b) || b.frames - a.frames);
  const explanation = ({ severity, meaning, remedy, sample, unknownVlans }) => [
    unknownVlans.length > 0 && html("div", {}, html("b", {}, vlans(unknownVlans))),
    html("div", {}, prose(meaning)),
    severity !== "expected" && html("div", { class: "quiet" }, prose(remedy)),
    sample && html("div", { class: "quiet" }, `${clock(sample.time)} `, code(sample.summary)),
  ];
  const columns = [
    { title: "Reason", cell: ({ reason }) => html("b", {}, reason) },
    { title: "Severity", cell: ({ severity }) => badge(SEVERITIES[severity], severity) },
    { title: "Host", cell: ({ host }) => host },
    { title: "Port", cell: ({ port }) => port },
    { title: "Frames", kind: "number", cell: ({ frames }) => count(frames) },
    { title: "Now pps", kind: "number", cell: ({ framesPerSecond: rate }) => (rate > 0 ? scaled(rate) : quiet("0")) },
    { title: "Meaning, remedy and a recent frame", kind: "text", cell: explanation },
  ];
  return card("Drops", `${count(rows.length)} of ${count(all.length)}`, missing(answers),
    pagedTable(context, columns, rows, all.length > 0 ? "No drop matches." : "No frame was dropped."));
}

const fields = [{ name: "search", label: "Find", hint: "a reason, severity or port", isLocal: true }, { name: "host" }];

export default { title: "Drops", fields, load, render };
