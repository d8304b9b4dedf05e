// Parts that several views share. A tone is "good", "warn", "bad" or "quiet".

import { queryString } from "./api.js";
import { html, svg } from "./dom.js";
import { count, shortened } from "./format.js";

const ROWS = 100;

const TONES = {
  HEALTH_OK: "good", HEALTH_DEGRADED: "warn", HEALTH_FAILED: "bad", HEALTH_UNAVAILABLE: "bad",
  SEVERITY_WARNING: "warn", SEVERITY_ERROR: "bad",
  STATE_FORWARDING: "good", STATE_UP: "good", STATE_WAITING: "warn", STATE_UNRESOLVED: "warn",
  STATE_LINK_DOWN: "bad", STATE_SHUT: "bad", STATE_DOWN: "bad", STATE_NO_ROUTE: "bad", STATE_WITHDRAWN: "bad",
  redundant: "good", "no-backup": "warn", unknown: "warn", duplicated: "bad", down: "bad",
};

/** The tone of a health, severity or state of the API. */
export const tone = (value) => TONES[value] ?? "quiet";

/** The state to show for a port. The API gives a withdrawn trunk as standing by. */
export const portState = (port) => (port?.withdrawn ? "STATE_WITHDRAWN" : port?.state ?? "STATE_UNKNOWN");

export const badge = (tone, text) => html("span", { class: `badge ${tone}` }, text);

export const quiet = (...text) => html("span", { class: "quiet" }, text);

export const note = (...text) => html("p", { class: "note" }, text);

export const code = (text) => html("code", {}, text);

/** A message of the daemon, which puts commands in backquotes. */
export const prose = (text) => text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? code(part) : part));

/** What a user wrote about an object. */
export const description = (text) => text && html("bdi", { class: "description", title: text }, text);

export const address = (view, query = {}) => `#${view}?${queryString(query)}`.replace(/\?$/, "");

export const link = (view, query, text) => html("a", { href: address(view, query) }, text);

export const card = (title, aside, ...content) =>
  html("section", { class: "card" }, html("div", { class: "title" }, html("h2", {}, title), quiet(aside)), content);

/** A line for each host that gave no answer. */
export const missing = (answers) => answers.filter(({ error }) => error)
  .map(({ host, error }) => html("p", { class: "missing" }, html("b", {}, host), ": ", prose(error)));

/** Whether each word of `search` occurs in one of `texts`. */
export function matches(search, texts) {
  const all = texts.join("\n").toLowerCase();
  return (search ?? "").toLowerCase().split(/\s+/).every((part) => all.includes(part));
}

/** A column is `{title, cell(row), kind}`; its kind is "number" or "text", which wraps. */
export function table(columns, rows, empty) {
  if (rows.length === 0) return note(empty);
  const head = columns.map(({ title, kind }) => html("th", { scope: "col", class: kind }, title));
  const line = (row) => html("tr", {}, columns.map(({ cell, kind }) => html("td", { class: kind }, cell(row))));
  return html("div", { class: "scroll" },
    html("table", {}, html("thead", {}, html("tr", {}, head)), html("tbody", {}, rows.map(line))));
}

/** A table of the page of `rows` that the address names. */
export function pagedTable({ view, query }, columns, rows, empty) {
  const pages = Math.ceil(rows.length / ROWS);
  const page = Math.max(1, Math.min(parseInt(query.page) || 1, pages));
  const [from, to] = [(page - 1) * ROWS, Math.min(page * ROWS, rows.length)];
  const step = (page, text) => (page >= 1 && page <= pages ? link(view, { ...query, page }, text) : quiet(text));
  return [
    table(columns, rows.slice(from, to), empty),
    pages > 1 && html("p", { class: "pager" },
      `${count(from + 1)}–${count(to)} of ${count(rows.length)}`, step(page - 1, "Previous"), step(page + 1, "Next")),
  ];
}

/** A drawing that is 1120 units wide. */
export const picture = (label, height, ...content) =>
  html("div", { class: "scroll" }, svg("svg", { viewBox: `0 0 1120 ${height}`, role: "group", "aria-label": label }, content));

/** Text in a drawing. What is longer than `most` characters is cut, and shown whole under the pointer. */
export function text(x, y, kind, content, most = 60) {
  return svg("text", { x, y, class: kind }, shortened(content, most), content.length > most && svg("title", {}, content));
}
