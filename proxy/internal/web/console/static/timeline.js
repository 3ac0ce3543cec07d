// @ts-check
// The page that lists the changes of a prefix, newest first.

import {address} from './address.js';
import {get, report} from './api.js';
import {comparison, secretToggle} from './changes.js';
import {actions, bytes, card, count, dim, h, text} from './dom.js';
import {breadcrumbs, prefixForm} from './paths.js';

/**
 * @typedef {import('./api.js').Page} Page
 * @typedef {{revision: string, key: import('./dom.js').Shown, created: number, updated: number, deleted: number, bytes: number,
 *   time: number, uncertain?: boolean, earliest?: number, latest?: number,
 *   undo?: {reverts?: string, returnsTo?: string, incomplete?: boolean}}} Summary
 */

/** @param {Page} page */
export async function timeline(page) {
  const [prefix, revision] = ['prefix', 'revision'].map(name => page.parameters.get(name) ?? '');
  page.main.append(prefixForm(prefix, typed => address('timeline', {prefix: typed}), h('button', {id: 'list'}, 'Show changes')), breadcrumbs(prefix, 'timeline'));
  /** @type {{changes: Summary[], next?: string, compacted?: string}} */
  const {changes, next, compacted} = await get(page, 'timeline', {prefix, revision});
  page.main.append(card('timeline', 'Changes, newest first',
    h('span', {class: 'links'}, revision && h('a', {href: address('timeline', {prefix})}, 'Newest'),
      next && h('a', {id: 'next', href: address('timeline', {prefix, revision: next})}, 'Older changes')),
    changes.map(change => row(page, prefix, change)),
    !changes.length && h('p', {class: 'dim'}, page.session.root ? 'No key with this prefix has changed.' : 'No key that you may read has changed under this prefix.'),
    !next && compacted && h('p', {class: 'dim'}, `Revision ${compacted} and earlier ones were compacted. Only a backup has their changes.`)));
}

/** @type {(unixMs: number) => string} */
const date = unixMs => new Date(unixMs).toLocaleString('sv'); // this locale writes 2026-01-31 14:05:09

/** @type {(change: Summary) => string} */
export function when({time, uncertain, earliest, latest}) {
  if (!uncertain) return date(time);
  if (earliest && latest) return `between ${date(earliest)} and ${date(latest)}`;
  return earliest ? `after ${date(earliest)}` : latest ? `before ${date(latest)}` : 'time unknown';
}

/** @type {(change: Summary) => Element} */
function what({key, created, updated, deleted, undo}) {
  const label = undo && h('span', {class: 'tag'}, undo.incomplete && 'part of an ',
    undo.reverts ? `undo of ${undo.reverts}` : `undo back to ${undo.returnsTo}`);
  const kinds = Object.entries({created, updated, deleted}).filter(([, n]) => n), style = {class: deleted ? 'what bad' : 'what'};
  if (created + updated + deleted === 1) return h('span', style, label, `${kinds[0][0]} `, text(key));
  // The common prefix may end within a name, so only its folders are shown.
  const folder = key.binary ? key : {...key, text: key.text.slice(0, key.text.lastIndexOf('/') + 1)};
  return h('span', style, label, kinds.map(([kind, n]) => `${kind} ${count(n, 'key')}`).join(', '), folder.text && [' under ', text(folder)]);
}

/**
 * row fetches the differences of a revision when it is first opened.
 * @type {(page: Page, prefix: string, change: Summary) => Element}
 */
function row(page, prefix, change) {
  const {revision} = change, body = h('div', {});
  /** @type {(skip: number, reveal: boolean) => Promise<void>} */
  const draw = async (skip, reveal) => {
    /** @type {{keys: import('./changes.js').Comparison[], more: boolean}} */
    const {keys, more} = await get(page, 'revision', {prefix, revision, skip: String(skip), ...reveal && {reveal: '1'}});
    body.replaceChildren(actions(
      page.session.writes && h('a', {class: 'button undo', href: address('undo', {revision})},
        change.undo ? 'Take back this undo…' : 'Undo this revision…'),
      secretToggle(keys, reveal, shown => draw(skip, shown)),
      skip > 0 && h('button', {click: () => draw(0, false).catch(report)}, 'First keys'),
      more && h('button', {class: 'more', click: () => draw(skip + keys.length, false).catch(report)}, 'Next keys'),
      (more || skip > 0) && dim(`Keys ${skip + 1} to ${skip + keys.length}`)), ...keys.map(comparison));
  };
  return h('details', {toggle: () => { if (!body.firstChild) draw(0, false).catch(report); }},
    h('summary', {}, h('b', {}, revision), h('span', {class: 'when dim'}, when(change)), what(change),
      dim(change.created + change.updated > 0 && bytes(change.bytes))), body);
}
