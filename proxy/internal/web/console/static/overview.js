// @ts-check
// The pages about the whole cluster.

import {every, get} from './api.js';
import {chart} from './chart.js';
import {address, bytes, card, dim, h, keyLink, number, prefixLink, redraw, table, text} from './dom.js';
import {processes, timeline, verdict} from './health.js';

/**
 * @typedef {import('./api.js').Page} Page
 * @typedef {import('./dom.js').Shown} Shown
 * @typedef {{cluster: string, findings: import('./health.js').Finding[], processes: import('./health.js').Process[], revision?: number,
 *   events: import('./health.js').Happening[],
 *   watches: ?number, leases: ?number, space?: {size: number, used: number, quota: number}, alarms?: {alarm: string, member: string}[]}} State
 * @typedef {{user: string, certificate: string, address: string}} Client
 * @typedef {{calls: number, bytes: number, time: number, client: Client, prefix: Shown}} Load
 */

const rows = 6;
/** How long the last verdict stays while the proxy does not answer. */
const silenceMs = 8000;

/** @param {Page} page */
export async function overview(page) {
  const row = (/** @type {Element[]} */ ...cards) => h('div', {class: 'row'}, cards);
  const [health, cluster, totals, rate, latency, errors, prefixes, clients, storage, happened] = Array.from({length: 10}, () => row());
  page.main.append(health, cluster, totals, row(rate, latency, errors), row(prefixes, clients, storage), happened);
  const forget = () => {
    health.replaceChildren(verdict([{severity: 'failed', text: 'The state of the cluster is unknown', nextStep: 'Run `holdfast status` with all endpoints.'}]));
    cluster.replaceChildren();
    totals.replaceChildren();
  };
  every(page, 2, async () => {
    const silence = setTimeout(forget, silenceMs);
    /** @type {State} */
    const state = await get(page, 'overview').catch(error => { forget(); throw error; }).finally(() => clearTimeout(silence));
    health.replaceChildren(verdict(state.findings));
    cluster.replaceChildren(processes(state.cluster, state.processes));
    totals.replaceChildren(spaceCard(state), countsCard(state));
    redraw(happened, timeline(state.events, rows));
  });
  every(page, 2, async () => {
    const load = await get(page, 'load');
    /** @type {{rate: number, errors: number, p50: number, p99: number}[]} */
    const periods = load.periods;
    const now = periods[0] ?? {rate: 0, errors: 0, p50: 0, p99: 0};
    rate.replaceChildren(card('rate', 'Calls', `${number(now.rate)}/s`, chart('/s', periods.map(p => p.rate))));
    latency.replaceChildren(card('latency', 'Latency', `p99 ${number(now.p99)} ms, median (dashed) ${number(now.p50)} ms`,
      chart(' ms', periods.map(p => p.p99), periods.map(p => p.p50))));
    errors.replaceChildren(card('errors', 'Errors', `${number(now.errors)}/s, ${number(100 * now.errors / (now.rate || 1))}% of calls`,
      chart('/s', periods.map(p => p.errors))));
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

/** @param {State} state */
function countsCard({watches, leases, revision}) {
  /** @type {(title: string, count?: ?number) => Element} */
  const figure = (title, count) => h('div', {}, h('h2', {}, title), h('p', {}, typeof count === 'number' ? number(count) : dim('unknown')));
  return h('section', {id: 'counts'}, figure('Watches', watches), figure('Leases', leases), figure('Revision', revision));
}

/** @param {State} state */
function spaceCard({space, alarms}) {
  return card('space', 'Quota', space && space.quota > 0 && `${number(100 * space.used / space.quota)}% of ${bytes(space.quota)}`,
    space ? [
      space.quota > 0 && h('svg', {class: 'meter', viewBox: '0 0 1 1', preserveAspectRatio: 'none'},
        h('rect', {width: space.used / space.quota, height: 1})),
      h('p', {}, `${bytes(space.used)} in use, in a file of ${bytes(space.size)}`),
    ] : h('p', {class: 'bad'}, 'No member reports its size.'),
    alarms?.length ? alarms.map(a => h('p', {class: 'bad'}, h('b', {}, `Alarm ${a.alarm}`), a.member && ` on ${a.member}`))
      : h('p', {class: 'dim'}, alarms ? 'No alarms.' : 'Alarms cannot be read without a quorum.'));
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

/** @type {(prefix: Shown) => Element} */
const rangeLink = prefix => h('a', {class: 'range', href: address('keys', {prefix: prefix.id ?? ''})},
  h('span', {class: 'tag'}, 'range'), prefix.size ? text(prefix) : 'all keys');

/** @param {Page} page */
export async function slow(page) {
  const {jaeger} = page.session;
  const trace = (/** @type {string} */ id) => id && jaeger
    ? h('a', {href: `${jaeger}/trace/${encodeURIComponent(id)}`, target: '_blank', rel: 'noreferrer'}, h('code', {}, id.slice(0, 8))) : h('code', {}, id);
  every(page, 2, async () => {
    /** @type {{incomplete: string, slowest: {ms: number, age: number, method: string, key: Shown, prefix?: Shown, client: Client, code: string, bytes: number, trace: string}[]}} */
    const {incomplete, slowest} = await get(page, 'load');
    redraw(page.main, card('slow', 'Slowest requests', incomplete || 'last minute, all proxies',
      table(['#Took', '#Ago', 'Method', 'Key', 'Client', 'Result', '#Size', 'Trace'], slowest.map(s =>
        [`${number(s.ms)} ms`, `${s.age} s`, s.method, s.prefix ? rangeLink(s.prefix) : s.key.size > 0 && keyLink(s.key),
          client(s.client), s.code, bytes(s.bytes), trace(s.trace)]),
      'No recent calls.')));
  });
}

/** @param {Page} page */
export async function events(page) {
  every(page, 2, async () => redraw(page.main, timeline((await get(page, 'overview')).events, Infinity)));
}
