// Who changed the site, when, and what.

import { get } from "./api.js";
import { html } from "./dom.js";
import { clock, count } from "./format.js";
import { badge, card, code, matches, pagedTable, quiet } from "./widgets.js";

const REVISIONS = 200;
/** Differences of one revision that are shown. */
const LINES = 8;

const TONES = { KIND_ADDED: "good", KIND_CHANGED: "warn", KIND_REMOVED: "bad" };

const cache = { key: undefined, revisions: [] };

/** The history is read again only after a change, or while one awaits confirmation, which makes no revision. */
async function load({ cluster, query: { object } }) {
  const key = `${cluster.clusterId}/${cluster.revision}/${object}`;
  if (cache.key !== key || cache.revisions.some(({ confirmDeadline }) => confirmDeadline)) {
    Object.assign(cache, { key, revisions: (await get("revisions", { object, pageSize: REVISIONS })).revisions });
  }
  return cache.revisions;
}

function cause({ cause, target, confirmDeadline }) {
  if (confirmDeadline) return badge("warn", `awaits confirmation until ${clock(confirmDeadline)}`);
  return {
    CAUSE_ROLLBACK: `back to ${target}`, CAUSE_EXPIRED: `${target} not confirmed`, CAUSE_REVERTED: `${target} undone`, CAUSE_RESTORED: "restored",
  }[cause] ?? "change";
}

function render(context, revisions) {
  const { search } = context.query;
  const found = ({ author, differences }) => differences.filter(({ text }) => matches(search, [author, text]));
  const lines = (record) => {
    const { differences, omitted } = record;
    const shown = found(record).slice(0, LINES);
    const rest = differences.length - shown.length + (omitted ? omitted.added + omitted.changed + omitted.removed : 0);
    return [shown.map(({ kind, text }) => html("div", { class: TONES[kind] }, code(text))), rest > 0 && quiet(`and ${count(rest)} more`)];
  };
  const columns = [
    { title: "Revision", kind: "number", cell: ({ revision }) => revision },
    { title: "Time", cell: ({ time }) => time && clock(time) },
    { title: "Author", cell: ({ author }) => author },
    { title: "Cause", cell: cause },
    { title: "Changes", kind: "text", cell: lines },
  ];
  const rows = revisions.filter((record) => matches(search, [record.author]) || found(record).length > 0);
  return card("Changes of the site", `${count(rows.length)} of the latest ${count(revisions.length)}`,
    pagedTable(context, columns, rows, "No change matches."));
}

const fields = [
  { name: "search", label: "Find", hint: "an author, or words of a change", isLocal: true },
  { name: "object", label: "Object", hint: "such as bridges/web" },
];

export default { title: "Changes", fields, load, render };
