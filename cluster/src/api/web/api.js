// Reads the REST API, with the token of this tab if there is one.

const TOKEN = "sluice.token";
// Longer than a member waits for another one, so that its own error arrives.
const PATIENCE_MS = 8000;
const PAGE_SIZE = 5000;

/** The daemon answered with an error. */
export class Refused extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** The daemon did not answer. */
export class Silent extends Error {}

export const token = {
  get: () => sessionStorage.getItem(TOKEN),
  set: (text) => sessionStorage.setItem(TOKEN, text),
  forget: () => sessionStorage.removeItem(TOKEN),
};

export const queryString = (query) => new URLSearchParams(Object.entries(query).filter(([, value]) => value)).toString();

export async function get(path, query = {}) {
  const headers = token.get() ? { authorization: `Bearer ${token.get()}` } : {};
  let answer, body;
  try {
    answer = await fetch(`v1/${path}?${queryString(query)}`, { headers, signal: AbortSignal.timeout(PATIENCE_MS) });
    body = await answer.json();
  } catch (cause) {
    throw new Silent("no answer", { cause });
  }
  if (!answer.ok) throw new Refused(answer.status, body.error?.message ?? `HTTP status ${answer.status}`);
  return body;
}

/** The entries under `key` of all pages, or of as many as hold `most` entries. */
export async function list(path, key, query = {}, most = Infinity) {
  let entries = [];
  let pageToken = "";
  do {
    const page = await get(path, { ...query, pageSize: PAGE_SIZE, pageToken });
    entries = entries.concat(page[key]);
    pageToken = page.nextPageToken;
  } while (pageToken && entries.length < most);
  return entries;
}

/** `{host, value}` from `read(host)`, or `{host, error}`: one host's trouble must not hide the others. */
export async function ask(cluster, host, read) {
  const member = cluster.members.find(({ name }) => name === host);
  if (!member) return { host, error: "not a member of the cluster" };
  if (!member.reachable) return { host, error: `${cluster.member} cannot reach it` };
  try {
    return { host, value: await read(host) };
  } catch (error) {
    if (error instanceof Refused && error.status !== 401) return { host, error: error.message, status: error.status };
    if (error instanceof Silent && host !== cluster.member) return { host, error: "no answer in time" };
    throw error;
  }
}

export const askEach = (cluster, hosts, read) => Promise.all(hosts.map((host) => ask(cluster, host, read)));

/** The entries of all answers that came, each with its host. */
export const merged = (answers, entries = (value) => value) =>
  answers.flatMap(({ host, value }) => (value ? entries(value).map((entry) => ({ ...entry, host })) : []));
