// Signs in, follows the address, and keeps the present view fresh.
//
// A view is `{title, fields, load(context), render(context, data), isOnRequest}`. Its fields are kept in the
// address, so that a link shows the same to somebody else. One that `isLocal` only changes how data is rendered.

import { Refused, Silent, get, token } from "./api.js";
import changes from "./changes.js";
import { html, patch } from "./dom.js";
import drops from "./drops.js";
import fabric from "./fabric.js";
import failovers from "./failovers.js";
import { clock, word } from "./format.js";
import macs from "./macs.js";
import overview from "./overview.js";
import ports from "./ports.js";
import { gateways } from "./site.js";
import vlans from "./vlans.js";
import { address, badge, note, prose, quiet, tone } from "./widgets.js";

const VIEWS = { overview, vlans, ports, macs, fabric, drops, failovers, changes };
const INTERVAL_MS = 2000;
/** After a slow refresh the page rests so many times as long, which bounds the load that it puts on the daemon. */
const REST = 3;
const LONGEST_REST_MS = 20000;

const element = (id) => document.getElementById(id);

/** From the address: `{view, query}`. */
let route;
/** From the last answers: `{cluster, gateways, at}`. */
let site;
/** What the view has loaded: `{data, at}` or `{error, at}`. */
let loaded;
let timer;
/** Counts refreshes. One that a newer one has overtaken is dropped. */
let round = 0;

const context = () => ({ ...route, ...site, hosts: route.query.host ? [route.query.host] : site.gateways });

async function refresh() {
  clearTimeout(timer);
  const [own, began] = [++round, performance.now()];
  let rest = INTERVAL_MS;
  try {
    await read(() => own === round);
    rest = Math.min(Math.max(rest, REST * (performance.now() - began)), LONGEST_REST_MS);
  } catch (error) {
    if (own !== round) return;
    if (error.status === 401) return askForToken(token.get() ? error.message : "");
    showTrouble(error);
  }
  if (own === round && !document.hidden) timer = setTimeout(refresh, rest);
}

async function read(isWanted) {
  const cluster = await get("cluster");
  const found = { cluster, gateways: await gateways(cluster), at: Date.now() };
  if (!isWanted()) return;
  site = found;
  element("sign-in").hidden = true;
  element("sign-out").hidden = !token.get();
  drawFrame();
  const view = VIEWS[route.view];
  if (!loaded || !view.isOnRequest) {
    const result = await view.load(context()).then((data) => ({ data }), (error) => {
      if (error instanceof Refused && error.status !== 401) return { error };
      throw error;
    });
    if (!isWanted()) return;
    loaded = { ...result, at: found.at };
    drawView();
  }
  showTrouble(undefined);
}

function showTrouble(error) {
  element("silence").hidden = !error;
  document.body.classList.toggle("stale", Boolean(error));
  if (!error) return;
  if (!(error instanceof Silent || error instanceof Refused)) reportError(error);
  const name = site?.cluster.member ?? "The daemon";
  const others = site?.gateways.filter((one) => one !== name) ?? [];
  document.title = `No answer · ${name} · Sluice`;
  patch(element("summary"), badge("bad", "no answer"));
  patch(element("silence"), [
    html("b", {}, error instanceof Silent ? `${name} does not answer. ` : `The page cannot be refreshed: ${error.message}. `),
    loaded && `What you see is from ${clock(loaded.at)}. `,
    "The page keeps trying.",
    others.length > 0 && ` ${others.join(" or ")} may serve the same page.`,
  ]);
}

function askForToken(refusal) {
  token.forget();
  clearTimeout(timer);
  round++;
  site = loaded = undefined;
  showTrouble(undefined);
  ["tabs", "summary", "filters", "view"].forEach((id) => patch(element(id), []));
  patch(element("refusal"), prose(refusal));
  document.title = "Sluice";
  element("sign-out").hidden = true;
  element("sign-in").hidden = false;
  element("token").focus();
}

function drawFrame() {
  const { cluster, at } = site;
  const worst = ["bad", "warn"].find((one) => [cluster, ...cluster.members].some(({ health }) => tone(health) === one));
  const health = { bad: "failed", warn: "degraded" }[worst] ?? word(cluster.health);
  document.title = `${worst ? `${health} · ` : ""}${cluster.member} · Sluice`;
  patch(element("summary"), [quiet(`${cluster.member} · revision ${cluster.revision} · ${clock(at)}`), badge(worst ?? "good", health)]);
  patch(element("tabs"), Object.entries(VIEWS).map(([name, { title }]) =>
    html("a", { href: address(name, { host: route.query.host }), "aria-current": name === route.view && "page" }, title)));
  // Not redrawn while it is there: the reader may be typing.
  if (!element("filters").hasChildNodes()) {
    const { fields, isOnRequest } = VIEWS[route.view];
    patch(element("filters"), [fields.map(control), isOnRequest && html("button", { class: "primary" }, "Search")]);
  }
}

function control(field) {
  const hosts = site.cluster.members.filter(({ role }) => role !== "MEMBER_ROLE_WITNESS").map(({ name }) => [name, name]);
  const { name, label, hint, isShort, options } = field.name === "host"
    ? { ...field, label: "Host", options: { "": "all gateways", ...Object.fromEntries(hosts) } } : field;
  const value = route.query[name] ?? "";
  const option = ([key, text]) => html("option", { value: key, selected: key === value && "" }, text);
  const input = options
    ? html("select", { name }, Object.entries(options).map(option))
    : html("input", { name, value, type: "search", placeholder: hint, class: isShort && "short", autocomplete: "off", spellcheck: "false" });
  return html("label", {}, label, input);
}

function drawView() {
  if (!loaded) return patch(element("view"), note("Loading…"));
  const { data, error } = loaded;
  patch(element("view"), error ? html("p", { class: "missing" }, prose(error.message)) : VIEWS[route.view].render(context(), data));
}

function follow() {
  const [name, search] = location.hash.slice(1).split("?");
  const before = route;
  route = { view: Object.hasOwn(VIEWS, name) ? name : "overview", query: Object.fromEntries(new URLSearchParams(search)) };
  if (!element("sign-in").hidden) return;
  patch(element("filters"), []);
  if (site) drawFrame();
  const isSame = (field) => field.isLocal || route.query[field.name] === before.query[field.name];
  if (route.view !== before?.view || !VIEWS[route.view].fields.every(isSame)) reload();
  else drawView();
  scrollTo(0, 0);
}

function reload() {
  loaded = undefined;
  drawView();
  refresh();
}

/** Puts the filters into the address. */
function takeFilters() {
  const filled = [...new FormData(element("filters"))].map(([name, value]) => [name, value.trim()]).filter(([, value]) => value);
  route.query = Object.fromEntries(filled);
  history.replaceState(null, "", address(route.view, route.query));
  drawFrame();
}

const isLocal = (input) => VIEWS[route.view].fields.some(({ name, isLocal }) => name === input.name && isLocal);

// Text that needs a request waits for Enter.
element("filters").addEventListener("input", ({ target }) => {
  if (!(target instanceof HTMLInputElement && isLocal(target))) return;
  takeFilters();
  drawView();
});

element("filters").addEventListener("change", ({ target }) => {
  if (!(target instanceof HTMLSelectElement)) return;
  takeFilters();
  if (isLocal(target)) drawView();
  else reload();
});

element("filters").addEventListener("submit", (event) => {
  event.preventDefault();
  takeFilters();
  reload();
});

element("sign-in").addEventListener("submit", (event) => {
  event.preventDefault();
  const text = element("token").value.trim();
  element("token").value = "";
  // A header cannot carry anything else.
  if (!/^[!-~]+$/.test(text)) return askForToken("That is not a token: paste only the one word that the command prints.");
  token.set(text);
  refresh();
});

element("sign-out").addEventListener("click", () => askForToken(""));

document.addEventListener("visibilitychange", () => {
  if (!document.hidden && element("sign-in").hidden) refresh();
});

addEventListener("hashchange", follow);
follow();
