// The rates of each VLAN on the trunks, as differences of counters between two readings.

/** Over a longer time than this, a difference is not the present rate. */
const FRESH_SECONDS = 30;

const COUNTERS = { rxPackets: 1, txPackets: 1, rxOctets: 8, txOctets: 8 };

/** By host and trunk: the time of the last reading, and its counters by VID. */
let readings = new Map();

/** Takes the legs of one reading. Returns packets and bits per second by "GATEWAY BRIDGE/VID", summed over the trunks. */
export function vlanRates(legs) {
  const [earlier, rates] = [readings, new Map()];
  readings = new Map();
  for (const { host, trunk, gatewayBridge, port, at } of legs.filter(({ port }) => port)) {
    const before = earlier.get(`${host}/${trunk}`);
    const vlans = new Map(port.vlans.map(({ vid, counters }) => [vid, counters]));
    readings.set(`${host}/${trunk}`, { at, vlans });
    const seconds = (at - before?.at) / 1000;
    if (!(seconds < FRESH_SECONDS)) continue;
    for (const [vid, counters] of vlans) {
      const sum = rates.get(`${gatewayBridge}/${vid}`) ?? {};
      for (const [name, factor] of Object.entries(COUNTERS)) {
        // Counters fall when they are cleared, or the daemon restarts.
        const growth = Math.max(0, Number(BigInt(counters[name]) - BigInt(before.vlans.get(vid)?.[name] ?? 0)));
        sum[name] = (sum[name] ?? 0) + growth * factor / seconds;
      }
      rates.set(`${gatewayBridge}/${vid}`, sum);
    }
  }
  return rates;
}
