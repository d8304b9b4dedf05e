// Values of the API as people read them.

const WHOLE = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });

export const count = (value) => WHOLE.format(value);

export const plural = (value, noun) => `${count(value)} ${noun}${Number(value) === 1 ? "" : "s"}`;

/** 12345 as "12.3 k", with the unit after the prefix. */
export function scaled(value, unit = "") {
  const step = Math.min(4, Math.max(0, Math.floor(Math.log10(value / 0.9995) / 3)));
  const digits = value < 1 ? value.toFixed(1) : (value / 1000 ** step).toPrecision(3);
  return `${Number(digits)} ${["", "k", "M", "G", "T"][step]}${unit}`.trim();
}

/** Seconds, or a proto3 duration such as "0.021s". */
export function duration(value) {
  const seconds = parseFloat(value);
  if (seconds < 1) return `${Number((seconds * 1000).toPrecision(3))} ms`;
  if (seconds < 10) return `${Number(seconds.toFixed(1))} s`;
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86400)} days`;
}

const padded = (number, digits = 2) => String(number).padStart(digits, "0");

/** The time of day in the browser's zone, after the date unless that is today. */
export function clock(time) {
  const date = new Date(time);
  const day = [date.getFullYear(), padded(date.getMonth() + 1), padded(date.getDate())].join("-");
  const hours = [date.getHours(), date.getMinutes(), date.getSeconds()].map((part) => padded(part)).join(":");
  return date.toDateString() === new Date().toDateString() ? hours : `${day} ${hours}`;
}

export const preciseClock = (time) => `${clock(time)}.${padded(new Date(time).getMilliseconds(), 3)}`;

/** "link down" for STATE_LINK_DOWN, whose prefix has one word. */
export const word = (name, prefixWords = 1) => name.toLowerCase().split("_").slice(prefixWords).join(" ");

/** "t1" for "trunks/t1". */
export const shortName = (resource) => resource.slice(resource.indexOf("/") + 1);

export const shortened = (text, most) => (text.length > most ? `${[...text].slice(0, most - 1).join("")}…` : text);

/** Every number of `[{first, last}]`. */
export const expand = (ranges) =>
  ranges.flatMap(({ first, last }) => Array.from({ length: last - first + 1 }, (_, index) => first + index));

/** Ascending numbers as `[{first, last}]`. */
export function collapse(numbers) {
  const ranges = [];
  for (const number of numbers) {
    if (ranges.at(-1)?.last === number - 1) ranges.at(-1).last = number;
    else ranges.push({ first: number, last: number });
  }
  return ranges;
}

/** "10, 20-29", with at most so many ranges. */
export function rangeList(ranges, most = 4) {
  const shown = ranges.slice(0, most).map(({ first, last }) => (first === last ? first : `${first}-${last}`));
  return shown.join(", ") + (ranges.length > most ? ", …" : "");
}

/** "VLAN 100", or "12 VLANs (10-20, 30)". */
export function vlanList(ranges, most) {
  const total = expand(ranges).length;
  return total === 1 ? `VLAN ${ranges[0].first}` : `${plural(total, "VLAN")} (${rangeList(ranges, most)})`;
}

export const compare = new Intl.Collator("en", { numeric: true }).compare;
