// @ts-check
// The page that creates, edits, deletes or restores one key. Each change is previewed before it is saved.

import {address, fromHex, toHex} from './address.js';
import {get, post, report} from './api.js';
import {comparison, secretToggle} from './changes.js';
import {actions, card, h, text} from './dom.js';
import {breadcrumbs} from './paths.js';

/**
 * @typedef {import('./api.js').Page} Page
 * @typedef {{key: string, opened: string, text?: string, restore?: string, delete?: boolean}} Edit
 * @typedef {import('./changes.js').Comparison & {saved?: boolean, conflict?: boolean, revision: string, leased?: boolean,
 *   warning?: string}} Result
 */

export const leaseNote = 'A lease that has ended is granted again for 60 seconds, and its keys expire then unless a client renews it.';

/** @param {Page} page */
export async function create(page) {
  const prefix = page.parameters.get('prefix') ?? '', typed = fromHex(prefix);
  page.main.append(breadcrumbs(prefix), editor(page, ['New key'], '', false, form => ({
    key: form.has('hex') ? String(form.get('key')) : toHex(String(form.get('key'))), opened: '0',
  }), h('input', {name: 'key', value: typed ?? prefix, required: '', 'aria-label': 'Key', placeholder: 'Key', autocapitalize: 'none'}),
  h('label', {}, h('input', {type: 'checkbox', name: 'hex', ...typed === null && {checked: ''}}), ' hex')));
}

/** @type {(page: Page, reveal?: boolean) => Promise<void>} */
export async function edit(page, reveal = false) {
  const [key, restore] = ['key', 'restore'].map(name => page.parameters.get(name) ?? '');
  /** @type {{key: import('./dom.js').Shown, revision: string, text: string, hidden?: boolean, refusal?: string}} */
  const draft = await get(page, 'draft', {key, ...reveal && {reveal: '1'}});
  const opened = {key, opened: draft.revision}, title = ['Edit ', text(draft.key)], result = h('div', {id: 'preview'});
  const show = (/** @type {Element} */ content) => page.main.replaceChildren(breadcrumbs(key), content);
  if (restore || page.parameters.has('delete')) {
    show(card('edit', restore ? ['Restore ', text(draft.key), ` as of revision ${restore}`] : ['Delete ', text(draft.key)], '', result));
    await send(page, result, {...opened, ...restore ? {restore} : {delete: true}}, false, false);
  } else if (draft.refusal) {
    show(card('edit', title, '', h('p', {}, `This key cannot be edited here: ${draft.refusal}.`)));
  } else if (draft.hidden) {
    show(card('edit', title, '', h('p', {class: 'dim'}, 'The contents are hidden.'),
      h('button', {id: 'reveal', click: () => edit(page, true).catch(report)}, 'Show and edit the Secret')));
  } else {
    show(editor(page, title, draft.text, reveal, () => opened));
  }
}

/**
 * editor returns a form for a value. Typing removes the preview, so that only what was previewed can be saved.
 * @type {(page: Page, title: import('./dom.js').Child[], value: string, reveal: boolean, target: (form: FormData) => Edit, ...fields: Element[]) => Element}
 */
function editor(page, title, value, reveal, target, ...fields) {
  const area = /** @type {HTMLTextAreaElement} */ (h('textarea', {rows: 12, spellcheck: 'false', autocapitalize: 'none', 'aria-label': 'Value'}, value));
  let result = h('div', {id: 'preview'});
  const reset = () => { // a response that is still on its way goes to the old element
    const empty = h('div', {id: 'preview'});
    result.replaceWith(empty);
    result = empty;
  };
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    reset();
    send(page, result, {...target(new FormData(/** @type {HTMLFormElement} */ (event.target))), text: area.value}, false, reveal).catch(report);
  };
  return card('edit', title, '', h('form', {submit, input: reset}, fields, area, h('button', {id: 'review'}, 'Preview')), result);
}

/**
 * send previews or saves a change, and shows the outcome in result.
 * @type {(page: Page, result: Element, change: Edit, save: boolean, reveal: boolean) => Promise<void>}
 */
async function send(page, result, change, save, reveal) {
  /** @type {Result} */
  const outcome = await post(page, 'edit', {...change, save, reveal}), keyPage = address('key', {key: change.key});
  report();
  if (outcome.saved) {
    location.hash = keyPage;
    return;
  }
  const next = outcome.conflict ? {...change, opened: outcome.revision} : change;
  const click = async (/** @type {Event} */ event) => {
    const button = /** @type {HTMLButtonElement} */ (event.target);
    button.disabled = true;
    await send(page, result, next, !outcome.conflict, reveal).catch(report);
    button.disabled = false;
  };
  result.replaceChildren(h('div', {},
    outcome.conflict ? h('p', {id: 'conflict', class: 'bad', role: 'alert'}, conflict(change, outcome)) : h('p', {}, 'Nothing has been changed yet. This is what will change:'),
    comparison(outcome), outcome.leased && h('p', {class: 'dim'}, change.restore ? `The key gets its earlier lease. ${leaseNote}` : 'The key keeps its lease.'),
    outcome.warning && h('p', {id: 'warning', class: 'bad', role: 'alert'}, outcome.warning),
    actions(outcome.conflict ? h('button', {id: 'again', click}, 'Preview my change against the current value')
      : h('button', {id: 'save', class: change.delete ? 'primary danger' : 'primary', click}, change.delete ? 'Delete' : change.restore ? 'Restore' : 'Save',
        outcome.warning && ' anyway'),
    secretToggle([outcome], reveal, shown => send(page, result, change, false, shown)), h('a', {href: keyPage}, 'Cancel'))));
}

/** @type {(change: Edit, outcome: Result) => string} */
const conflict = ({opened}, {revision}) => opened === '0' ? `Nothing was saved: the key already exists, and was last written at revision ${revision}.`
  : `Nothing was saved: the key was ${revision === '0' ? 'deleted' : `changed at revision ${revision}`} after you opened it. This is the other change:`;
