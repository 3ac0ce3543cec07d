// @ts-check
// The pages about keys and leases.

import {get, report, request} from './api.js';
import {diff} from './diff.js';
import {address, bytes, card, dim, h, keyLink, number, redraw, table, text} from './dom.js';
import {stored} from './overview.js';

/**
 * @typedef {import('./api.js').Page} Page
 * @typedef {import('./dom.js').Shown} Shown
 * @typedef {{key: Shown, value: Shown, revision: string, created: string, version: number, lease?: string, deleted?: boolean}} Entry
 * @typedef {{id: string, granted: number, remaining: number, keys: Shown[], count: number, error?: string}} Lease
 */

const tailMax = 100;

/** @type {(text: string) => string} */
const toHex = text => Array.from(new TextEncoder().encode(text), b => b.toString(16).padStart(2, '0')).join('');

/**
 * fromHex returns null for bytes that are not printable text.
 * @type {(hex: string) => ?string}
 */
function fromHex(hex) {
  const decoded = new TextDecoder().decode(Uint8Array.from(hex.match(/../g) ?? [], pair => parseInt(pair, 16)));
  return toHex(decoded) === hex && !/\p{C}/u.test(decoded) ? decoded : null;
}

/** @param {Page} page */
export async function keys(page) {
  const [prefix, from] = ['prefix', 'from'].map(name => page.parameters.get(name) ?? '');
  const typed = fromHex(prefix);
  const submit = (/** @type {SubmitEvent | Event} */ event) => {
    event.preventDefault();
    const form = new FormData(/** @type {HTMLFormElement} */ (event.target)), value = String(form.get('prefix'));
    const target = address('keys', {
      prefix: form.has('hex') ? value : toHex(value), ...'submitter' in event && event.submitter?.id === 'follow' && {tail: '1'},
    });
    if (location.hash === target) dispatchEvent(new Event('hashchange'));
    else location.hash = target;
  };
  const result = h('div', {class: 'row'});
  page.main.append(h('form', {submit},
    h('input', {name: 'prefix', value: typed ?? prefix, placeholder: 'Prefix, such as /registry/', 'aria-label': 'Prefix', autocapitalize: 'none'}),
    h('label', {}, h('input', {type: 'checkbox', name: 'hex', ...typed === null && {checked: ''}}), ' hex'),
    h('button', {id: 'browse'}, 'Browse'), h('button', {id: 'follow'}, 'Live tail')), result);
  if (page.parameters.has('tail')) return tail(page, prefix, result);

  /** @type {{keys: Entry[], count: number}} */
  const listing = await get(page, 'keys', {prefix, from});
  const more = listing.count > listing.keys.length;
  result.append(card('keys', `${number(listing.count)} ${listing.count === 1 ? 'key' : 'keys'}${from ? ' from here on' : ''}`,
    h('span', {}, from && h('a', {href: address('keys', {prefix})}, 'First page'), from && more && ' · ',
      more && h('a', {id: 'next', href: address('keys', {prefix, from: `${listing.keys.at(-1)?.key.id}00`})}, 'Next page')),
    table(['Key', '#Version', '#Revision'], listing.keys.map(e => [keyLink(e.key), number(e.version), e.revision]),
      page.session.root ? 'No key has this prefix.' : 'No key that you may read has this prefix.')));
  if (page.session.root && more && !from) result.append(card('storage', 'Largest prefixes below', 'with history', stored(await get(page, 'storage', {prefix}), 30)));
}

/** @type {(page: Page, prefix: string, result: Element) => Promise<void>} */
async function tail(page, prefix, result) {
  /** @type {Entry[]} */
  let changes = [], state = 'following', drawing = false;
  const draw = () => {
    drawing = false;
    redraw(result, card('tail', `The last ${tailMax} changes`, state, table(['#Revision', 'Change', 'Key', 'Value'], changes.map(e =>
      [e.revision, e.deleted ? h('span', {class: 'bad'}, 'delete') : 'put', keyLink(e.key, e.deleted ? String(BigInt(e.revision) - 1n) : undefined), text(e.value)]),
    'Waiting for a change.')));
  };
  const response = await request(`tail?${new URLSearchParams({prefix})}`, {signal: page.signal});
  const reader = /** @type {ReadableStream} */ (response.body).pipeThrough(new TextDecoderStream()).getReader();
  try {
    for (let rest = '', part; !(part = await reader.read()).done;) {
      const lines = (rest + part.value).split('\n');
      rest = lines.pop() ?? '';
      for (const message of lines.map(line => JSON.parse(line))) {
        if (message.error) report(new Error(message.error));
        else changes = [...message.changes.reverse(), ...changes].slice(0, tailMax);
      }
      if (!drawing) setTimeout(draw, 200);
      drawing = true;
    }
  } finally {
    state = 'stopped; choose Live tail to start again';
    draw();
  }
}

/** @param {Page} page */
export async function key(page) {
  const [id, revision] = ['key', 'revision'].map(name => page.parameters.get(name) ?? '');
  /** @type {{key: Shown, revisions: Entry[], compacted: boolean, more: boolean, lease?: Lease}} */
  const history = await get(page, 'history', {key: id, revision});
  const {revisions, lease} = history, [newest] = revisions;
  if (!newest) {
    return page.main.append(card('value', text(history.key), '', h('p', {}, history.compacted ? 'This revision was compacted.' : 'This key does not exist.')));
  }
  const size = (/** @type {Shown} */ value) => `${bytes(value.size)}${value.binary ? ', binary' : ''}${value.cut ? ', only the start is shown' : ''}`;
  const lifetime = lease && (lease.error ? ` (${lease.error})` : `, ${lease.remaining} of ${lease.granted} s left`);
  page.main.append(
    card('value', text(history.key), revision && h('a', {href: address('key', {key: id})}, 'Current value'),
      h('p', {class: 'dim'}, `Revision ${newest.revision} · version ${newest.version} · created at ${newest.created} · ${size(newest.value)} · `,
        newest.lease ? ['lease ', h('code', {}, newest.lease), lifetime] : 'no lease'),
      h('pre', {}, newest.value.text)),
    card('history', 'History', history.more && h('a', {href: address('key', {key: id, revision: revisions.at(-1)?.revision ?? ''})}, 'Older revisions'),
      revisions.slice(0, history.more ? -1 : undefined).map((e, i) => change(e, revisions[i + 1])),
      history.compacted && h('p', {class: 'dim'}, 'Older revisions were compacted.')));
}

/** @type {(entry: Entry, previous?: Entry) => Element} */
function change(entry, previous) {
  const kinds = {' ': '', '+': 'added', '-': 'removed'};
  const same = entry.value.cut ? 'The part that is shown did not change.' : 'The content did not change.';
  return h('div', {}, h('b', {}, `Revision ${entry.revision}`), dim(` version ${entry.version}${entry.version === 1 ? ', created' : ''}`),
    !previous ? h('pre', {}, entry.value.text) : previous.value.text === entry.value.text ? h('p', {class: 'dim'}, same)
      : h('pre', {}, diff(previous.value.text, entry.value.text).map(([mark, line]) => h('span', {class: kinds[mark]}, `${mark} ${line}`))));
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
