// The first view: what is wrong, the topology, the members and the latest fail-overs.

import { askEach, get, list, merged } from "./api.js";
import { html } from "./dom.js";
import { takeovers, takeoverTable } from "./failovers.js";
import { count, duration, plural, word } from "./format.js";
import { forwarding } from "./site.js";
import { diagram, lanes } from "./topology.js";
import { badge, card, code, description, link, missing, note, prose, quiet, table, tone } from "./widgets.js";

const FINDINGS_SHOWN = 5;
const MEMBERS_SHOWN = 8;
/** So many other hosts are asked what is wrong with them. */
const TROUBLED_ASKED = 8;

const isTroubled = ({ reachable, health }) => !reachable || tone(health) === "warn" || tone(health) === "bad";

async function load({ cluster, gateways }) {
  const readGateway = async (host) => {
    const [status, { neighbors }, peers] = await Promise.all([
      get("status", { host }), get("neighbors", { host }), list("peers", "peers", { host }),
    ]);
    return { status, neighbors, peers };
  };
  const others = cluster.members.filter((member) => member.role === "MEMBER_ROLE_HOST" && !gateways.includes(member.name))
    .filter(isTroubled).slice(0, TROUBLED_ASKED).map(({ name }) => name);
  const [bridges, ...answers] = await Promise.all([
    forwarding(cluster),
    askEach(cluster, gateways, readGateway),
    askEach(cluster, others, async (host) => ({ status: await get("status", { host }) })),
  ]);
  return { bridges, answers: answers.flat() };
}

function render(context, { bridges, answers }) {
  const hosts = new Map(answers.map((answer) => [answer.host, answer]));
  const latest = takeovers(context.cluster, []).slice(0, 4);
  return [
    html("div", {}, findings(context.cluster, answers)),
    bridges.length === 0 && card("Topology", "", note("The site has no gateway bridge yet.")),
    bridges.map((bridge) => card(
      `Gateway bridge ${bridge.name}`,
      [`mode ${word(bridge.mode).replace(" ", "-")} · `, link("vlans", {}, plural(bridge.vids.length, "VLAN")), description(bridge.description)],
      bridge.legs.length > 0 ? diagram(context, bridge, hosts) : note("No trunk of it is bound to a host."),
      bridge.vids.length > 0 && lanes(context, bridge))),
    html("div", { class: "columns" },
      members(context.cluster),
      card("Latest fail-overs", link("failovers", {}, "Timeline"), takeoverTable(context, latest))),
  ];
}

/** Warnings and errors, worst first. Those that another one explains are listed under it. */
function findings(cluster, answers) {
  const all = merged(answers, ({ status }) => status.conditions).filter(({ severity }) => tone(severity) !== "quiet");
  const explains = (one, other) => one.host === other.host && one.reason === other.cause?.reason && one.object === other.cause?.object;
  const own = all.filter((one) => !one.cause || !all.some((other) => explains(other, one)))
    .sort((a, b) => (b.severity === "SEVERITY_ERROR") - (a.severity === "SEVERITY_ERROR"));
  const notes = [missing(answers), cluster.notes.map((text) => html("p", { class: "missing" }, html("b", {}, "cluster"), ": ", prose(text)))].flat();
  if (own.length + notes.length === 0) return undefined;
  const finding = (one) => html("details", { class: "finding" },
    html("summary", {}, badge(tone(one.severity), one.reason), html("b", {}, one.host), one.object !== "host" && code(one.object),
      html("span", {}, prose(one.message))),
    html("dl", {},
      [["Effect", one.effect], ["Remedy", one.remedy], ["Lasted", one.duration && duration(one.duration)],
        ...all.filter((other) => explains(one, other)).slice(0, 20).map((other) => ["Causes", `${other.reason} ${other.object}`])]
        .filter(([, text]) => text).map(([title, text]) => [html("dt", {}, title), html("dd", {}, prose(text))])));
  const rest = own.slice(FINDINGS_SHOWN);
  return card("Findings", "", notes, own.slice(0, FINDINGS_SHOWN).map(finding),
    rest.length > 0 && html("details", {}, html("summary", {}, `${count(rest.length)} more`), rest.slice(0, 200).map(finding),
      rest.length > 200 && note(code("sluice status --all-hosts"), " lists the others.")));
}

function members(cluster) {
  const state = ({ reachable, drain, health }) => {
    if (!reachable) return badge("bad", "no answer");
    if (drain) return badge("warn", "drained");
    return tone(health) === "quiet" ? badge("good", "up") : badge(tone(health), word(health));
  };
  const all = cluster.members.toSorted((a, b) => isTroubled(b) - isTroubled(a) || b.voter - a.voter);
  const columns = [
    { title: "Name", cell: ({ name, role }) => (role === "MEMBER_ROLE_WITNESS" ? name : link("ports", { host: name }, name)) },
    { title: "Role", cell: ({ role, leader }) => [word(role, 2), leader && quiet(" · leader")] },
    { title: "State", cell: state },
    { title: "Release", cell: ({ version }) => version },
  ];
  return card("Members", cluster.leader ? `tolerates ${plural(cluster.toleratedFailures, "failure")}` : "no leader",
    table(columns, all.slice(0, MEMBERS_SHOWN)),
    all.length > MEMBERS_SHOWN && html("details", {}, html("summary", {}, `${count(all.length - MEMBERS_SHOWN)} more`), table(columns, all.slice(MEMBERS_SHOWN))));
}

export default { title: "Overview", fields: [], load, render };
