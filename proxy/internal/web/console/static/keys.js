// @ts-check
// The pages that list keys and leases.

import {address} from './address.js';
import {get, lines, report} from './api.js';
import {identity} from './changes.js';
import {bytes, card, dim, h, keyLink, number, redraw, table, text} from './dom.js';
import {stored} from './overview.js';
import {breadcrumbs, prefixForm} from './paths.js';

/**
 * @typedef {import('./api.js').Page} Page
 * @typedef {import('./dom.js').Shown} Shown
 * @typedef {{key: Shown, value: import('./changes.js').Value, revision: string, created: string, version: number, lease?: string, deleted?: boolean,
 *   editable?: boolean, readAt?: string}} Entry
 * @typedef {{id: string, granted: number, remaining: number, keys: Shown[], count: number, error?: string}} Lease
 * @typedef {import('./dom.js').Child} Child
 * @typedef {(page: Page, query: Record<string, string>) =>
 *   Promise<{count: number, next?: string, titles: string[], rows: (Child | Child[])[][]}>} View
 */

const tailMax = 100;

/** @param {Page} page */
export async function keys(page) {
  const [prefix, from] = ['prefix', 'from'].map(name => page.parameters.get(name) ?? '');
  const target = (/** @type {string} */ prefix, button = '') => address(button === 'changes' ? 'timeline' : 'keys', {prefix, ...button === 'follow' && {tail: '1'}});
  const result = h('div', {class: 'row'});
  page.main.append(prefixForm(prefix, target, h('button', {id: 'browse'}, 'Browse'), h('button', {id: 'follow'}, 'Live tail'), h('button', {id: 'changes'}, 'Changes')),
    breadcrumbs(prefix), result);
  if (page.parameters.has('tail')) return tail(page, prefix, result);

  const flat = page.parameters.has('flat'), view = {prefix, ...flat && {flat: '1'}};
  const {count, next, titles, rows} = await (flat ? list : tree)(page, {prefix, from});
  result.append(card('keys', `${number(count)} ${count === 1 ? 'key' : 'keys'}${from ? ' from here on' : ''}`,
    h('span', {class: 'links'}, page.session.writes && h('a', {id: 'create', href: address('create', {prefix})}, 'New key'),
      h('a', {id: 'view', href: address('keys', {prefix, ...!flat && {flat: '1'}})}, flat ? 'Show folders' : 'Show as a list'),
      from && h('a', {href: address('keys', view)}, 'First page'), next && h('a', {id: 'next', href: address('keys', {...view, from: next})}, 'Next page')),
    table(titles, rows, page.session.root ? 'No key has this prefix.' : 'No key that you may read has this prefix.'),
    !count && prefix && h('a', {id: 'deleted', href: address('key', {key: prefix})}, 'Look for a deleted key of this name')));
  if (page.session.root && next && !from) result.append(card('storage', 'Largest prefixes below', 'with history', stored(await get(page, 'storage', {prefix}), 30)));
}

/** @type {View} */
async function tree(page, query) {
  /** @type {{children: {key: Shown, name: Shown, folder?: boolean, keys: number, bytes?: number}[], count: number, next?: string}} */
  const {children, count, next} = await get(page, 'tree', query);
  return {count, next, titles: ['Name', '#Keys', '#Size'], rows: children.map(c => {
    const id = c.key.id ?? '', name = text(c.name.size ? c.name : c.key), size = c.bytes !== undefined && bytes(c.bytes);
    return c.folder ? [h('a', {class: 'folder', href: address('keys', {prefix: id})}, name), number(c.keys), size && [dim('with history '), size]]
      : [h('a', {href: address('key', {key: id})}, name), '', size];
  })};
}

/** @type {View} */
async function list(page, query) {
  /** @type {{keys: Entry[], count: number}} */
  const {keys, count} = await get(page, 'keys', query);
  return {
    count, next: count > keys.length ? `${keys.at(-1)?.key.id}00` : undefined,
    titles: ['Key', '#Version', '#Revision'], rows: keys.map(e => [keyLink(e.key), number(e.version), e.revision]),
  };
}

/** @type {(page: Page, prefix: string, result: Element) => Promise<void>} */
async function tail(page, prefix, result) {
  /** @type {Entry[]} */
  let changes = [], state = 'following', drawing = false;
  const draw = () => {
    drawing = false;
    redraw(result, card('tail', `The last ${tailMax} changes`, state, table(['#Revision', 'Change', 'Key', 'Value'], changes.map(e =>
      [e.revision, e.deleted ? h('span', {class: 'bad'}, 'delete') : 'put', keyLink(e.key, e.revision),
        e.value.kubernetes ? identity(e.value.kubernetes) : text(e.value)]),
    'Waiting for a change.')));
  };
  try {
    for await (const message of lines(page, 'tail', {prefix})) {
      if (message.error) report(new Error(message.error));
      else changes = [...message.changes.reverse(), ...changes].slice(0, tailMax);
      if (!drawing) setTimeout(draw, 200);
      drawing = true;
    }
  } finally {
    state = 'stopped; choose Live tail to start again';
    draw();
  }
}

/** @param {Page} page */
export async function leases(page) {
  const after = page.parameters.get('after') ?? '';
  /** @type {{leases: Lease[], count: number}} */
  const {leases, count} = await get(page, 'leases', {after});
  const attached = (/** @type {Lease} */ l) => [...l.keys.map(k => h('div', {}, keyLink(k))), l.count > l.keys.length && dim(`and ${number(l.count - l.keys.length)} more`)];
  page.main.append(card('leases', `${number(count)} ${count === 1 ? 'lease' : 'leases'}${after ? ' from here on' : ''}`,
    count > leases.length && h('a', {href: address('leases', {after: leases.at(-1)?.id ?? ''})}, 'Next page'),
    table(['ID', '#Remaining', '#Granted', 'Keys'], leases.map(l => l.error ? [h('code', {}, l.id), '', '', h('span', {class: 'bad'}, l.error)]
      : [h('code', {}, l.id), l.remaining < 0 ? 'expired' : `${number(l.remaining)} s`, `${number(l.granted)} s`, attached(l)]), 'There are no leases.')));
}
