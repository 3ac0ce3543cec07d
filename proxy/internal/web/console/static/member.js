// @ts-check
// The page about one member.

import {every, get} from './api.js';
import {bytes, card, dim, h, number, redraw, table} from './dom.js';
import {memberLink, quota} from './health.js';

/**
 * @typedef {import('./health.js').Process} Process
 * @typedef {import('./dom.js').Child} Child
 * @typedef {Process & {warnings: ?string[], verifiedAgeMs: ?number, peers: (Process & {roundTripUs: number})[], commit?: string,
 *   uptimeMs?: ?number, term?: number, applied?: number, space?: import('./health.js').Space, writesRefused?: boolean,
 *   free?: ?number, reserve?: number, syncUs?: ?number[]}} Member
 */

/** @param {import('./api.js').Page} page */
export async function member(page) {
  const [head, links] = [h('div', {class: 'row'}), h('div', {class: 'row'})];
  page.main.append(head, links);
  every(page, 2, async () => {
    /** @type {Member} */
    const m = await get(page, 'member', {id: page.parameters.get('id') ?? ''})
      .catch(error => { head.replaceChildren(); links.replaceChildren(); throw error; });
    head.replaceChildren(processCard(m), diskCard(m));
    redraw(links, card('peers', 'Round trips', 'the fastest recent one', table(['To', 'Role', 'Health', '#Round trip'],
      m.peers.map(p => [memberLink(p), p.role, p.health, p.roundTripUs ? milliseconds(p.roundTripUs) : dim('unknown')]), 'There is no other member.')));
  });
}

/** @type {(microseconds: number) => string} */
const milliseconds = microseconds => `${number(microseconds / 1000)} ms`;

/** @type {(ms: number) => string} */
function duration(ms) {
  const s = Math.floor(ms / 1000), [min, hours, days] = [60, 3600, 86400].map(unit => Math.floor(s / unit));
  return days ? `${days} d ${hours % 24} h` : hours ? `${hours} h ${min % 60} min` : min ? `${min} min ${s % 60} s` : `${s} s`;
}

/**
 * known formats a figure, unless the member does not report it.
 * @type {(figure: number | null | undefined, format: (n: number) => string) => Child}
 */
const known = (figure, format) => typeof figure === 'number' && format(figure);

/** @type {(rows: [string, Child][]) => Element} */
const facts = rows => h('dl', {}, rows.flatMap(([name, value]) => [h('dt', {}, name), h('dd', {}, value || dim('unknown'))]));

/** @param {Member} m */
function processCard(m) {
  return card('member', [m.name || m.id, ' ', h('span', {class: 'tag'}, m.role)], m.address,
    h('p', {class: `health ${m.health}`}, h('b', {}, m.health), m.reason && `: ${m.reason}`),
    (m.warnings ?? []).map(warning => h('p', {class: 'health unhealthy'}, warning)),
    facts([
      ['Member ID', h('code', {}, m.id)], ['Version', m.version && m.version + (m.commit ? ` (${m.commit})` : '')],
      ['Uptime', known(m.uptimeMs, duration)], ['Raft term', known(m.term, number)], ['Applied index', known(m.applied, number)],
      ['Lag', known(m.lag, n => `${number(n)} ${n === 1 ? 'entry' : 'entries'}`)],
    ]));
}

/** @param {Member} m */
function diskCard(m) {
  const syncs = (m.syncUs ?? []).sort((a, b) => a - b);
  return card('disk', 'Disk', '', m.space && quota(m.space, m.writesRefused), facts([
    ['Quota', known(m.space?.quota, n => n > 0 ? bytes(n) : 'none')],
    ['Free space', known(m.free, n => `${bytes(n)}; low below ${bytes(m.reserve ?? 0)}`)],
    ['Sync latency', syncs.length > 0 && h('span', {},
      `median ${milliseconds(syncs[syncs.length >> 1])}, slowest ${milliseconds(syncs[syncs.length - 1])} `, dim(`of the last ${syncs.length}`))],
    ['Last verification', known(m.verifiedAgeMs, ms => `${duration(ms)} ago`) || typeof m.uptimeMs === 'number' && 'not yet'],
  ]));
}
