// The first view: what is wrong, the topology, the members and the latest fail-overs.

import { askEach, get, list, merged } from "./api.js";
import { html } from "./dom.js";
import { takeovers, takeoverTable } from "./failovers.js";
import { count, duration, plural, word } from "./format.js";
import { forwarding } from "./site.js";
import { diagram, lanes } from "./topology.js";
import { badge, card, code, description, link, missing, note, prose, quiet, table, tone } from "./widgets.js";

const FINDINGS_SHOWN = 5;
const FINDINGS_LISTED = 200;
const CONSEQUENCES_SHOWN = 20;
const MEMBERS_SHOWN = 8;
/** So many other hosts are asked what is wrong with them. Of the rest, the cluster has a summary. */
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
    html("div", {}, siteVerdict(context.cluster.vlans), findings(context.cluster, answers)),
    bridges.length === 0 && card("Topology", "", note("The site has no gateway bridge yet.")),
    bridges.map((bridge) => card(
      `Gateway bridge ${bridge.name}`,
      [`mode ${word(bridge.mode).replace(" ", "-")} · `, link("vlans", {}, plural(bridge.vids.length, "VLAN")), description(bridge.description)],
      bridge.legs.length > 0 ? diagram(context, bridge, hosts) : note("No trunk of it is bound to a host."),
      bridge.vids.length > 0 && lanes(context, bridge),
      caution(context.cluster.vlans, bridge.name))),
    html("div", { class: "columns" },
      members(context.cluster),
      card("Latest fail-overs", link("failovers", {}, "Timeline"), takeoverTable(context, latest))),
  ];
}

/** The warnings and errors that no other one explains, each with its consequences and as severe as the worst of them. */
function causes(cluster, answers) {
  const unasked = cluster.members.filter(({ name }) => !answers.some(({ host }) => host === name))
    .map(({ name, findings }) => ({ host: name, value: { status: { conditions: findings } } }));
  const key = (host, { reason, object }) => [host, reason, object].join(" ");
  const all = merged([...answers, ...unasked], ({ status }) => status.conditions).map((one) => ({ ...one, consequences: [] }));
  const byKey = new Map(all.map((one) => [key(one.host, one), one]));
  const own = [];
  for (const one of all) (one.cause && byKey.get(key(one.host, one.cause))?.consequences || own).push(one);
  const worst = (one) => ["bad", "warn"].find((kind) => [one, ...one.consequences].some(({ severity }) => tone(severity) === kind));
  // What several hosts say alike is one finding.
  const alike = new Map();
  const followsAnother = ({ causeHost }) => causeHost && own.some((other) => other.host === causeHost && !other.causeHost && worst(other));
  for (const one of own.filter((one) => worst(one) && !followsAnother(one))) {
    const said = [worst(one), one.reason, one.object, one.message].join(" ");
    if (!alike.has(said)) alike.set(said, { ...one, tone: worst(one), hosts: [] });
    alike.get(said).hosts.push(one.host);
  }
  return [...alike.values()].sort((a, b) => (b.tone === "bad") - (a.tone === "bad"));
}

const hostList = (hosts) => hosts.slice(0, 3).join(", ") + (hosts.length > 3 ? ` and ${count(hosts.length - 3)} more` : "");

const siteVerdict = (vlans) => vlans && html("p", { class: "verdict" }, badge(tone(vlans.state), vlans.state), " ", prose(vlans.summary));

/** What a single failure would do to a gateway bridge. That is no warning, and so no finding. */
function caution(vlans, name) {
  const exposed = (vlans?.verdicts ?? []).filter(({ gatewayBridge, state }) => gatewayBridge === name && state === "no-backup");
  const causes = [...new Set(exposed.map(({ cause }) => cause))];
  return causes.length > 0 && html("p", { class: "caution" }, "Not redundant: ", prose(causes.join("; ")));
}

function finding(one) {
  const consequences = one.consequences.slice(0, CONSEQUENCES_SHOWN).map(({ reason, object }) => `${reason} ${object}`);
  if (one.consequences.length > CONSEQUENCES_SHOWN) consequences.push(`${count(one.consequences.length - CONSEQUENCES_SHOWN)} more`);
  const details = { Effect: one.effect, Remedy: one.remedy, Consequences: consequences.join(", "), Lasted: one.duration && duration(one.duration) };
  return html("details", { class: "finding" },
    html("summary", {}, badge(one.tone, one.reason), html("b", {}, hostList(one.hosts)), one.object !== "host" && code(one.object),
      html("span", {}, prose(one.message))),
    html("dl", {}, Object.entries(details).filter(([, text]) => text).map(([title, text]) => [html("dt", {}, title), html("dd", {}, prose(text))])));
}

function findings(cluster, answers) {
  const all = causes(cluster, answers);
  // The cluster's notes repeat the members' errors, which are among the findings.
  const notes = cluster.notes.filter((text) => !/^error on |\[VLANS_\w+\]$|--all-hosts` says what to do$/.test(text)).map((error) => ({ host: "cluster", error }));
  // They also name the members that cannot be reached.
  const isReachable = ({ host }) => cluster.members.some(({ name, reachable }) => name === host && reachable);
  const lines = missing([...notes, ...answers.filter(isReachable)]);
  const rest = all.slice(FINDINGS_SHOWN);
  return all.length + lines.length > 0 && card("Findings", "", html("div", {}, lines), all.slice(0, FINDINGS_SHOWN).map(finding),
    rest.length > 0 && html("details", {}, html("summary", {}, `${count(rest.length)} more`), rest.slice(0, FINDINGS_LISTED).map(finding),
      rest.length > FINDINGS_LISTED && note(code("sluice status --all-hosts"), " lists the others.")));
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
