// @ts-check
// The pages about the whole cluster.

import {address} from './address.js';
import {every, get} from './api.js';
import {bytes, card, dim, h, keyLink, number, prefixLink, redraw, table, text} from './dom.js';
import {eventList, processes, quota, verdict} from './health.js';
import {traffic} from './traffic.js';

/**
 * @typedef {import('./api.js').Page} Page
 * @typedef {import('./dom.js').Shown} Shown
 * @typedef {{cluster: string, findings: import('./health.js').Finding[], processes: import('./health.js').Process[], revision?: number,
 *   events: import('./health.js').Happening[], writesRefused: boolean,
 *   watches: ?number, leases: ?number, space?: import('./health.js').Space, alarms?: {alarm: string, member: string}[]}} State
 * @typedef {{user: string, certificate: string, address: string}} Client
 * @typedef {{calls: number, bytes: number, time: number, client: Client, prefix: Shown}} Load
 */

const rows = 6;
/** How long the last verdict stays while the proxy does not answer. */
const silenceMs = 8000;

/** @param {Page} page */
export async function overview(page) {
  const row = (/** @type {Element[]} */ ...cards) => h('div', {class: 'row'}, cards);
  const [health, cluster, totals, charts, prefixes, clients, storage, happened] = Array.from({length: 8}, () => row());
  page.main.append(health, cluster, totals, charts, row(prefixes, clients, storage), happened);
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
    redraw(happened, eventList(state.events, rows));
  });
  every(page, 2, async () => {
    const load = await get(page, 'load');
    charts.replaceChildren(...traffic(load.periods));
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
function spaceCard({space, alarms, writesRefused}) {
  return card('space', 'Quota', space && space.quota > 0 && `${number(100 * space.used / space.quota)}% of ${bytes(space.quota)}`,
    space ? quota(space, writesRefused) : h('p', {class: 'bad'}, 'No member reports its size.'),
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
    /** @type {{incomplete: string, slowest: {ms: number, age: number, method: string, key: Shown, prefix?: Shown, client: Client, code: string, bytes: number, stage: string, trace: string}[]}} */
    const {incomplete, slowest} = await get(page, 'load');
    redraw(page.main, card('slow', 'Slowest requests', incomplete || 'last 5 minutes, all proxies',
      table(['#Took', '#Ago', 'Method', 'Key', 'Client', 'Result', '#Size', 'Longest stage', 'Trace'], slowest.map(s =>
        [`${number(s.ms)} ms`, `${s.age} s`, s.method, s.prefix ? rangeLink(s.prefix) : s.key.size > 0 && keyLink(s.key),
          client(s.client), s.code, bytes(s.bytes), s.stage, trace(s.trace)]),
      'No recent calls.')));
  });
}

/** @param {Page} page */
export async function watches(page) {
  every(page, 2, async () => {
    /** @type {[{incomplete: string, watches: {client: Client, prefix: Shown, count: number, lag: number}[]}, State]} */
    const [{incomplete, watches}, state] = await Promise.all([get(page, 'load'), get(page, 'overview')]);
    const listed = watches.reduce((sum, w) => sum + w.count, 0), all = Math.max(listed, state.watches ?? 0);
    redraw(page.main, card('watches', `${number(all)} ${all === 1 ? 'watch' : 'watches'}`,
      incomplete || (listed < all ? `${number(listed)} listed so far` : 'lag in revisions, highest first'),
      table(['Client', 'Prefix', '#Watches', '#Lag'],
        watches.map(w => [client(w.client), w.prefix.size ? prefixLink(w.prefix) : 'all keys', number(w.count), number(w.lag)]), 'No watches are listed.')));
  });
}

/** @param {Page} page */
export async function events(page) {
  every(page, 2, async () => redraw(page.main, eventList((await get(page, 'overview')).events, Infinity)));
}
