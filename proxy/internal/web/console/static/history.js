// @ts-check
// The page about one key: its value and its revisions.

import {address} from './address.js';
import {get, report, request} from './api.js';
import {difference, identity} from './changes.js';
import {actions, bytes, card, dim, h, text} from './dom.js';
import {breadcrumbs} from './paths.js';
import {when} from './timeline.js';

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
    actions(toggle, newest && downloadButton(page, newest, reveal),
      ...writes && newest ? changeButtons(id, newest, current) : [])));
  if (!newest) return;
  page.main.append(
    card('history', 'History', history.more && h('a', {href: address('key', {key: id, revision: revisions.at(-1)?.revision ?? ''})}, 'Older revisions'),
      deleted && deletion(deleted),
      revisions.slice(0, history.more ? -1 : undefined).flatMap((e, i) => {
        const before = history.deletions?.[e.revision];
        const previous = before ? undefined : revisions[i + 1], download = i > 0 && downloadButton(page, e, reveal);
        return [change(e, previous, writes && i > 0, download), before && deletion(before)];
      }),
      history.searchError && h('p', {class: 'dim'}, `Older revisions could not be searched: ${history.searchError}.`),
      history.compacted && h('p', {class: 'dim'}, 'Older revisions were compacted.')));
  showTimes(page, id);
}

/**
 * showTimes adds the times to the history. The page does not wait for them, because they need a quorum.
 * @type {(page: Page, key: string) => Promise<void>}
 */
async function showTimes(page, key) {
  const slots = new Map([...page.main.querySelectorAll('.when')].map(e => [e.getAttribute('data-revision') ?? '', e]));
  const listed = [...slots.keys()], section = page.main.querySelector('#history');
  try {
    /** @type {import('./timeline.js').Summary[]} */
    const changes = await get(page, 'times', {key, newest: listed[0], oldest: listed.at(-1) ?? ''});
    for (const slot of slots.values()) slot.replaceChildren(' · time compacted');
    for (const change of changes) slots.get(change.revision)?.replaceChildren(` · ${when(change)}`);
  } catch (error) {
    section?.append(h('p', {class: 'dim'}, `The times could not be read: ${/** @type {Error} */ (error).message}.`));
  }
}

/** @type {(revision: string, what: string) => Element[]} */
const heading = (revision, what) =>
  [h('b', {}, `Revision ${revision}`), dim(` ${what}`), h('span', {class: 'when dim', 'data-revision': revision})];

/**
 * downloadButton saves the whole of a value that is cut. A plain link would lack the login's token.
 * @type {(page: Page, entry: Entry, reveal: boolean) => Element | false}
 */
function downloadButton({signal}, {key, value, revision, readAt = '0'}, reveal) {
  const save = async () => {
    const query = new URLSearchParams({key: key.id ?? '', revision, readAt, ...reveal && {reveal: '1'}});
    const href = URL.createObjectURL(await (await request(`value?${query}`, {signal})).blob());
    const name = key.text.replace(/[^\w.-]+/g, '_').slice(-100).replace(/^[_.]+/, '');
    /** @type {HTMLElement} */ (h('a', {href, download: `${name || 'value'}.${revision}`})).click();
    signal.addEventListener('abort', () => URL.revokeObjectURL(href));
  };
  return Boolean(value.cut) &&
    h('button', {class: 'download', click: () => save().catch(report)}, `Download ${bytes(value.size)}`);
}

/** @type {(revision: string) => Element} */
const deletion = revision => h('p', {}, heading(revision, 'deleted'));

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
const content = value => value.hidden ? h('p', {class: 'dim'}, 'The contents are hidden.')
  : h('pre', {class: value.binary ? 'dump' : ''}, value.text);

/** @type {(entry: Entry, previous: Entry | undefined, restorable: boolean, download: Element | false) => Element} */
const change = (entry, previous, restorable, download) => h('div', {},
  heading(entry.revision, `version ${entry.version}${entry.version === 1 ? ', created' : ''}`), ' ',
  restorable && h('a', {class: 'restore', href: address('edit', {key: entry.key.id ?? '', restore: entry.revision})}, 'Restore this version…'),
  download && [' ', download],
  previous || entry.value.kubernetes?.encryption ? difference(previous?.value, entry.value) : content(entry.value));

/** @type {(key: string, entry: Entry, current: boolean) => Element[]} */
const changeButtons = (key, {revision, editable}, current) => current ? [
  ...editable ? [h('a', {id: 'modify', class: 'button', href: address('edit', {key})}, 'Edit')] : [],
  h('a', {id: 'remove', class: 'button', href: address('edit', {key, delete: '1'})}, 'Delete…'),
] : [h('a', {id: 'restore', class: 'button', href: address('edit', {key, restore: revision})}, 'Restore this version…')];
