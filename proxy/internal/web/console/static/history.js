// @ts-check
// The page about one key: its value and its revisions.

import {address} from './address.js';
import {get, report} from './api.js';
import {difference, identity} from './changes.js';
import {actions, bytes, card, dim, h, text} from './dom.js';
import {breadcrumbs} from './paths.js';

/**
 * @typedef {import('./api.js').Page} Page
 * @typedef {import('./dom.js').Shown} Shown
 * @typedef {import('./keys.js').Entry} Entry
 * @typedef {import('./changes.js').Value} Value
 * @typedef {{key: Shown, revisions: Entry[], compacted: boolean, more: boolean, lease?: import('./keys.js').Lease,
 *   deleted?: string, deletions?: Record<string, string>, searchError?: string}} History
 */

/**
 * key fetches the contents of a Secret only with reveal, which is not part of the address, so that no link shows them.
 * @type {(page: Page, reveal?: boolean) => Promise<void>}
 */
export async function key(page, reveal = false) {
  const [id, revision] = ['key', 'revision'].map(name => page.parameters.get(name) ?? '');
  /** @type {History} */
  const history = await get(page, 'history', {key: id, revision, ...reveal && {reveal: '1'}});
  const {revisions, deleted} = history, [newest] = revisions, {writes} = page.session, current = !revision && !deleted;
  const toggle = (reveal || revisions.some(e => e.value.hidden)) &&
    h('button', {id: 'reveal', click: () => key(page, !reveal).catch(report)}, reveal ? 'Hide the Secret' : 'Show the Secret');
  page.main.replaceChildren(breadcrumbs(id), card('value', text(history.key), revision && h('a', {href: address('key', {key: id})}, 'Current value'),
    deleted && h('p', {class: 'bad'}, `Deleted at revision ${deleted}. ${newest ? 'This was its last value.' : 'Its values were compacted.'}`),
    newest ? value(newest, history) : !deleted && absent(history),
    actions(toggle, ...writes && newest ? changeButtons(id, newest, current) : [])));
  if (!newest) return;
  page.main.append(
    card('history', 'History', history.more && h('a', {href: address('key', {key: id, revision: revisions.at(-1)?.revision ?? ''})}, 'Older revisions'),
      deleted && deletion(deleted),
      revisions.slice(0, history.more ? -1 : undefined).flatMap((e, i) => {
        const before = history.deletions?.[e.revision];
        return [change(e, before ? undefined : revisions[i + 1], writes && i > 0), before && deletion(before)];
      }),
      history.searchError && h('p', {class: 'dim'}, `Older revisions could not be searched: ${history.searchError}.`),
      history.compacted && h('p', {class: 'dim'}, 'Older revisions were compacted.')));
}

/** @type {(revision: string) => Element} */
const deletion = revision => h('p', {}, h('b', {}, `Revision ${revision}`), dim(' deleted'));

/** @type {(history: History) => Element} */
const absent = ({key, compacted, searchError}) => h('p', {}, compacted ? 'This revision was compacted. '
  : searchError ? `This key does not exist, and its history could not be searched: ${searchError}. `
    : 'This key does not exist, and was not deleted since the last compaction. ',
h('a', {href: address('keys', {prefix: key.id ?? ''})}, 'Keys with this prefix'));

/** @type {(entry: Entry, history: History) => Element} */
function value(entry, {lease}) {
  const {size, binary, cut, kubernetes} = entry.value;
  const lifetime = lease && (lease.error ? ` (${lease.error})` : `, ${lease.remaining} of ${lease.granted} s left`);
  return h('div', {}, kubernetes && h('p', {}, identity(kubernetes)),
    h('p', {class: 'dim'}, `Revision ${entry.revision} · version ${entry.version} · created at ${entry.created} · ${bytes(size)}`,
      binary && ', binary', cut && ', only the start is shown', ' · ', entry.lease ? ['lease ', h('code', {}, entry.lease), lifetime] : 'no lease'),
    content(entry.value));
}

/** @type {(value: Value) => Element} */
const content = value => value.hidden ? h('p', {class: 'dim'}, 'The contents are hidden.') : h('pre', {}, value.text);

/** @type {(entry: Entry, previous: Entry | undefined, restorable: boolean) => Element} */
const change = (entry, previous, restorable) => h('div', {}, h('b', {}, `Revision ${entry.revision}`),
  dim(` version ${entry.version}${entry.version === 1 ? ', created' : ''} `),
  restorable && h('a', {class: 'restore', href: address('edit', {key: entry.key.id ?? '', restore: entry.revision})}, 'Restore this version…'),
  previous || entry.value.kubernetes?.encryption ? difference(previous?.value, entry.value) : content(entry.value));

/** @type {(key: string, entry: Entry, current: boolean) => Element[]} */
const changeButtons = (key, {revision, editable}, current) => current ? [
  ...editable ? [h('a', {id: 'modify', class: 'button', href: address('edit', {key})}, 'Edit')] : [],
  h('a', {id: 'remove', class: 'button', href: address('edit', {key, delete: '1'})}, 'Delete…'),
] : [h('a', {id: 'restore', class: 'button', href: address('edit', {key, restore: revision})}, 'Restore this version…')];
