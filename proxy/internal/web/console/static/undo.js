// @ts-check
// The page that previews the undo of a revision, and then runs it.

import {lines, report} from './api.js';
import {comparison, secretToggle} from './changes.js';
import {actions, card, count, h, keyLink, table} from './dom.js';
import {leaseNote} from './edit.js';

/**
 * @typedef {import('./api.js').Page} Page
 * @typedef {{restored: number, deleted: number, leased: number, unchanged: number, skipped: number, done?: boolean, error?: string,
 *   protected?: number, ofUndo?: boolean,
 *   skippedKeys?: {key: import('./dom.js').Shown, reason: string}[], changes?: import('./changes.js').Comparison[]}} Report
 */

/**
 * undo includes keys with a lease only with leased, which is not part of the address, so that no link gives consent.
 * @type {(page: Page, reveal?: boolean, leased?: boolean) => Promise<void>}
 */
export async function undo(page, reveal = false, leased = false) {
  const plan = await run(page, 'GET', reveal, leased,
    r => `Checking… ${count(r.restored + r.deleted + r.unchanged + r.skipped, 'key')} so far.`);
  if (plan.error) return show(page, h('p', {class: 'bad'}, `This revision cannot be undone: ${plan.error}.`));
  const writes = plan.restored + plan.deleted, changes = plan.changes ?? [];
  show(page, h('p', {id: 'plan'}, writes ? `Nothing has been changed yet. The undo will ${effects(plan, 'restore', 'delete')}.` : 'There is nothing to undo.'),
    !page.session.root && h('p', {class: 'dim'}, 'Only keys that you may read are included.'),
    plan.ofUndo && h('p', {class: 'bad'}, 'This change is itself an undo. Taking it back repeats what it has undone.'),
    (leased || !!plan.protected) && h('p', {}, h('label', {},
      h('input', {id: 'leased', type: 'checkbox', ...leased && {checked: ''}, change: () => undo(page, reveal, !leased).catch(report)}),
      ' Include keys with a lease. That can break a lock, an election or a registration.')),
    plan.leased > 0 && h('p', {class: 'dim'}, `Keys with a lease: ${plan.leased}. ${leaseNote}`), ...leftAlone(plan),
    actions(writes > 0 && h('button', {id: 'confirm', class: 'primary', click: () => confirm(page, leased).catch(report)}, 'Undo'),
      secretToggle(changes, reveal, shown => undo(page, shown, leased)), h('a', {href: '#timeline'}, 'Cancel')),
    ...changes.map(comparison), writes > changes.length && h('p', {class: 'dim'}, `The changes of ${count(writes - changes.length, 'more key')} are not shown.`));
}

/** @type {(page: Page, leased: boolean) => Promise<void>} */
async function confirm(page, leased) {
  const done = (/** @type {Report} */ r) => effects(r, 'restored', 'deleted') || 'changed no key';
  const result = await run(page, 'POST', false, leased, r => `Keep this page open. So far the undo has ${done(r)}.`);
  show(page, h('p', {id: 'outcome', class: result.error ? 'bad' : '', role: 'status'},
    result.error ? `The undo stopped: ${result.error}. As far as is known, it has ${done(result)}.` : `The undo has ${done(result)}.`),
  ...leftAlone(result),
  actions(result.error && h('button', {click: () => undo(page).catch(report)}, 'Preview the rest'), h('a', {href: '#timeline'}, 'Changes')));
}

/**
 * run shows the progress of a preview or an undo, and returns its last report.
 * @type {(page: Page, method: string, reveal: boolean, leased: boolean, progress: (report: Report) => string) => Promise<Report>}
 */
async function run(page, method, reveal, leased, progress) {
  /** @type {Report} */
  let last = {restored: 0, deleted: 0, leased: 0, unchanged: 0, skipped: 0};
  const draw = () => show(page, h('p', {role: 'status'}, progress(last)));
  draw();
  try {
    const query = {revision: page.parameters.get('revision') ?? '', ...reveal && {reveal: '1'}, ...leased && {leased: '1'}};
    for await (last of lines(page, 'undo', query, method)) draw();
  } catch (error) {
    page.signal.throwIfAborted();
    report(error);
    return {...last, error: error instanceof Error ? error.message : 'the request failed'};
  }
  return last.done || last.error ? last : {...last, error: 'the connection was lost'};
}

/** @type {(page: Page, ...content: import('./dom.js').Child[]) => void} */
const show = (page, ...content) => page.main.replaceChildren(card('undo', `Undo revision ${page.parameters.get('revision')}`, '', content));

/** @type {(report: Report, restore: string, remove: string) => string} */
const effects = ({restored, deleted}, restore, remove) =>
  [restored && `${restore} ${count(restored, 'key')}`, deleted && `${remove} ${count(deleted, 'key')}`].filter(Boolean).join(' and ');

/** @type {(report: Report) => import('./dom.js').Child[]} */
const leftAlone = ({unchanged, skipped, skippedKeys = []}) => [
  unchanged > 0 && h('p', {class: 'dim'}, `Already as before: ${count(unchanged, 'key')}.`),
  skipped > 0 && h('div', {id: 'skipped'}, h('p', {class: 'bad'}, `Skipped: ${count(skipped, 'key')}${skipped > skippedKeys.length ? ', of which the first are listed' : ''}.`),
    table(['Key', 'Reason'], skippedKeys.map(s => [keyLink(s.key), s.reason]), '')),
];
