// @ts-check
// Shows the server's verdict on the cluster, and its processes.

import {address} from './address.js';
import {bytes, card, dim, h, number, table} from './dom.js';

/**
 * @typedef {{severity: string, text: string, nextStep: string}} Finding
 * @typedef {{ageMs: number, kind: string, text: string}} Happening
 * @typedef {{id: string, name: string, role: string, address: string, version: string, lag: ?number, health: string, reason: string}} Process
 * @typedef {{size: number, used: number, quota: number}} Space
 */

/** @type {[string, string[]][]} */
const tiers = [
  ['Members', ['leader', 'follower', 'learner', 'replica', 'voter']], ['Proxies', ['proxy']], ['Watch-hubs', ['watch-hub']],
  ['Lease-services', ['lease-service']], ['NATS', ['nats']], ['Backup', ['backup']],
];

const severities = ['failed', 'degraded', 'warning', 'ok'];

/** @type {(findings: Finding[]) => Finding[]} */
const worstFirst = findings => [...findings].sort((a, b) => severities.indexOf(a.severity) - severities.indexOf(b.severity));

/**
 * Returns the label of a finding. "ok" would contradict a worse verdict above it, as in `holdfast status`.
 * @type {(finding: Finding, all: Finding[]) => string}
 */
const label = ({severity}, all) => severity == 'ok' && all.some(f => ['failed', 'degraded'].includes(f.severity)) ? 'note' : severity;

/** @type {(findings: Finding[]) => Element} */
export const verdict = findings => h('section', {id: 'verdict'}, worstFirst(findings).map(f =>
  h('div', {class: `finding ${f.severity}`}, h('span', {class: 'tag'}, label(f, findings)), h('div', {}, h('p', {}, f.text),
    f.nextStep && h('p', {class: 'dim'}, f.nextStep.split(/`(holdfast [\w ]+)`/).map((part, i) => i % 2 ? h('code', {}, part) : part))))));

/** @type {(cluster: string, all: Process[]) => Element} */
export const processes = (cluster, all) => card('cluster', 'Processes', `cluster ${cluster}`, h('div', {class: 'tiers'}, tiers.map(([title, roles]) => {
  const listed = all.filter(p => roles.includes(p.role));
  return listed.length > 0 && h('div', {class: 'tier'}, h('h3', {}, title), listed.map(processCard));
})));

/** @type {(p: Process) => Element} */
export const memberLink = p => h('a', {href: address('member', {id: p.id})}, p.name || p.id);

/**
 * quota shows how much of the quota is in use, in red if writes are refused.
 * @type {(space: Space, refused?: boolean) => Element}
 */
export const quota = (space, refused) => h('div', {},
  space.quota > 0 && h('svg', {class: refused ? 'meter refused' : 'meter', viewBox: '0 0 1 1', preserveAspectRatio: 'none'},
    h('rect', {width: space.used / space.quota, height: 1})),
  h('p', {}, `${bytes(space.used)} in use, in a file of ${bytes(space.size)}`));

/** @param {Process} p */
function processCard(p) {
  return h('div', {class: `instance ${p.health} ${p.role}`, 'data-name': p.name, title: p.version},
    h('b', {}, p.id === '0' ? p.name : memberLink(p)), ['leader', 'follower', 'learner', 'replica'].includes(p.role) && h('span', {class: 'tag'}, p.role),
    h('div', {}, h('span', {class: 'state'}, p.health), p.lag !== null && dim(` · lag ${number(p.lag)}`)),
    h('div', {class: 'dim'}, p.address), p.reason && h('div', {}, p.reason));
}

/** @type {(events: Happening[], limit: number) => Element} */
export const eventList = (events, limit) => card('events', 'What happened', events.length > limit && h('a', {href: '#events'}, 'All events'),
  table(['When', 'Event'], events.slice(-limit).reverse().map(e => [new Date(Date.now() - e.ageMs).toLocaleString(), e.text]),
    'No member remembers an event.'));
