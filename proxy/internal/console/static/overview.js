// @ts-check
// The pages about the whole cluster.

import {every, get} from './api.js';
import {bytes, card, dim, h, keyLink, number, prefixLink, redraw, table} from './dom.js';

/**
 * @typedef {import('./api.js').Page} Page
 * @typedef {import('./dom.js').Shown} Shown
 * @typedef {{name: string, role: string, address: string, version: string, lag: ?number, health: string, reason: string}} Instance
 * @typedef {{user: string, certificate: string, address: string}} Client
 * @typedef {{calls: number, bytes: number, time: number, client: Client, prefix: Shown}} Load
 */

const rows = 6;

/** @param {Page} page */
export async function overview(page) {
  const [cluster, space, rate, latency, prefixes, clients, storage] = Array.from({length: 7}, () => h('div', {class: 'row'}));
  page.main.append(cluster, h('div', {class: 'row'}, space, rate, latency), h('div', {class: 'row'}, prefixes, clients, storage));
  every(page, 2, async () => {
    const state = await get(page, 'overview');
    cluster.replaceChildren(diagram(state));
    space.replaceChildren(spaceCard(state));
  });
  every(page, 2, async () => {
    const load = await get(page, 'load');
    /** @type {{rate: number, p50: number, p99: number}[]} */
    const periods = load.periods;
    const now = periods[0] ?? {rate: 0, p50: 0, p99: 0};
    rate.replaceChildren(card('rate', 'Calls', `${number(now.rate)}/s`, chart('/s', periods.map(p => p.rate))));
    latency.replaceChildren(card('latency', 'Latency', `p99 ${number(now.p99)} ms, median (dashed) ${number(now.p50)} ms`,
      chart(' ms', periods.map(p => p.p99), periods.map(p => p.p50))));
    prefixes.replaceChildren(card('prefixes', 'Busiest prefixes', load.incomplete ? 'this proxy only' : 'last minute',
      busiest('Prefix', load.prefixes, l => prefixLink(l.prefix))));
    clients.replaceChildren(card('clients', 'Busiest clients', load.incomplete ? 'this proxy only' : 'last minute',
      busiest('Client', load.clients, l => client(l.client))));
  });
  every(page, 30, async () => storage.replaceChildren(card('storage', 'Largest prefixes', 'with history', stored(await get(page, 'storage'), rows))));
}

/** @type {(prefixes: {prefix: Shown, keys: number, bytes: number}[], limit: number) => Element} */
export const stored = (prefixes, limit) => table(['Prefix', '#Keys', '#Stored'],
  prefixes.slice(0, limit).map(p => [prefixLink(p.prefix), number(p.keys), bytes(p.bytes)]), 'No keys.');

/** @param {{cluster: string, revision?: number, instances: Instance[]}} state */
function diagram({cluster, revision, instances}) {
  /** @type {(title: string, kind: string, ...roles: string[]) => Element} */
  const tier = (title, kind, ...roles) => {
    const running = instances.filter(i => roles.includes(i.role));
    return h('div', {class: `tier ${kind}`}, h('h3', {}, title), running.length ? running.map(instance) : h('span', {class: 'bad'}, 'none'));
  };
  const arrows = (/** @type {string[]} */ ...labels) => labels.map(label => h('div', {class: 'arrow'}, label));
  const unwell = instances.filter(i => i.health !== 'healthy').length;
  const problems = [
    !instances.some(i => i.role === 'leader') && 'No leader',
    ...['watch-hub', 'lease-service'].map(role => !instances.some(i => i.role === role) && `No ${role}`),
    unwell && `${unwell} of ${instances.length} instances not healthy`,
  ].filter(Boolean);
  return card('cluster', problems.length ? h('span', {class: 'bad'}, problems.join(' · ')) : `All ${instances.length} instances are healthy`,
    `cluster ${cluster}${revision ? ` · revision ${number(revision)}` : ''}`,
    h('div', {class: 'diagram'},
      tier('Proxies', 'wide', 'proxy'), arrows('↓ watches', '↓ keepalives'),
      tier('Watch-hubs', '', 'watch-hub'), tier('Lease-services', '', 'lease-service'), arrows('↑ changes', '↓ expiries'),
      tier('Consensus nodes, which serve the reads and writes of the proxies', 'wide', 'leader', 'follower', 'learner', 'voter')));
}

/** @param {Instance} i */
function instance(i) {
  return h('div', {class: `instance ${i.health} ${i.role}`, 'data-name': i.name, title: `${i.address} ${i.version}`},
    h('b', {}, i.name), ['leader', 'follower', 'learner'].includes(i.role) && h('span', {class: 'tag'}, i.role),
    h('div', {}, h('span', {class: 'state'}, i.health), i.lag !== null && dim(` · lag ${number(i.lag)}`)), i.reason && h('div', {}, i.reason));
}

/** @param {{space?: {size: number, used: number, quota: number}, alarms?: {alarm: string, member: string}[]}} state */
function spaceCard({space, alarms}) {
  const bar = (/** @type {number} */ width, kind = '') => h('rect', {width, height: 1, class: kind});
  return card('space', 'Space', space && space.quota > 0 && `${number(100 * space.size / space.quota)}% of ${bytes(space.quota)}`,
    space ? [
      space.quota > 0 && h('svg', {class: 'meter', viewBox: '0 0 1 1', preserveAspectRatio: 'none'},
        bar(space.size / space.quota, 'second'), bar(space.used / space.quota)),
      h('p', {}, `${bytes(space.used)} in use, in a file of ${bytes(space.size)}`),
    ] : h('p', {class: 'bad'}, 'No member reports its size.'),
    alarms?.length ? alarms.map(a => h('p', {class: 'bad'}, h('b', {}, `Alarm ${a.alarm}`), a.member && ` on ${a.member}`))
      : h('p', {class: 'dim'}, alarms ? 'No alarms.' : 'Alarms cannot be read without a quorum.'));
}

/**
 * chart draws up to two series of 60 periods, newest first.
 * @type {(unit: string, ...series: number[][]) => Element[]}
 */
function chart(unit, ...series) {
  const top = Math.max(0, ...series.flat());
  return [
    h('svg', {class: 'chart', viewBox: '0 -0.05 59 1.07', preserveAspectRatio: 'none', role: 'img', 'aria-label': 'The last five minutes'},
      series.map((values, n) => h('polyline', {class: n ? 'second' : '', points: values.map((v, i) => `${59 - i},${1 - v / (top || 1)}`).join(' ')}))),
    h('div', {class: 'axis'}, dim('5 min ago'), dim(`peak ${number(top)}${unit}`), dim('now')),
  ];
}

/**
 * busiest ranks by the largest share of any measure, so that a few huge reads show as well as many small ones.
 * @type {(title: string, loads: Load[], name: (load: Load) => Element) => Element}
 */
function busiest(title, loads, name) {
  const measures = /** @type {const} */ (['calls', 'bytes', 'time']);
  const totals = measures.map(m => loads.reduce((sum, load) => sum + load[m], 0) || 1);
  const share = (/** @type {Load} */ load) => Math.max(...measures.map((m, i) => load[m] / totals[i]));
  return table([title, '#Calls/s', '#Traffic/s'],
    loads.sort((a, b) => share(b) - share(a)).slice(0, rows).map(l => [name(l), number(l.calls), bytes(l.bytes)]), 'No recent calls.');
}

/** @type {(c: Client) => Element} */
const client = c => h('span', {class: 'key'}, c.user || c.certificate ? [`${c.user || c.certificate} `, dim(c.address)] : c.address);

/** @param {Page} page */
export async function slow(page) {
  const {jaeger} = page.session;
  const trace = (/** @type {string} */ id) => id && jaeger
    ? h('a', {href: `${jaeger}/trace/${encodeURIComponent(id)}`, target: '_blank', rel: 'noreferrer'}, h('code', {}, id.slice(0, 8))) : h('code', {}, id);
  every(page, 2, async () => {
    /** @type {{incomplete: string, slowest: {ms: number, age: number, method: string, key: Shown, client: Client, code: string, bytes: number, trace: string}[]}} */
    const {incomplete, slowest} = await get(page, 'load');
    redraw(page.main, card('slow', 'Slowest requests', incomplete || 'last minute, all proxies',
      table(['#Took', '#Ago', 'Method', 'Key', 'Client', 'Result', '#Size', 'Trace'], slowest.map(s =>
        [`${number(s.ms)} ms`, `${s.age} s`, s.method, s.key.size > 0 && keyLink(s.key), client(s.client), s.code, bytes(s.bytes), trace(s.trace)]),
      'No recent calls.')));
  });
}
