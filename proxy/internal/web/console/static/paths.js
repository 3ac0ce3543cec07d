// @ts-check
// The folders above a key, and the form that chooses a prefix.

import {address, fromHex, toHex} from './address.js';
import {h, text} from './dom.js';

/**
 * breadcrumbs links to each folder above a key or prefix, on the given page. A leading slash is not a folder of its own.
 * @type {(hex: string, page?: string) => Element}
 */
export function breadcrumbs(hex, page = 'keys') {
  let prefix = '';
  const crumbs = (hex.toLowerCase().match(/(^..)?(..)*?(2f|$)/gy) ?? []).filter(Boolean).map(segment => {
    const decoded = fromHex(segment), name = text({text: decoded ?? segment, binary: decoded === null, size: segment.length / 2});
    prefix += segment;
    return prefix.length < hex.length ? h('a', {href: address(page, {prefix})}, name) : name;
  });
  return h('div', {id: 'breadcrumbs', role: 'navigation', 'aria-label': 'Folders'}, h('a', {href: `#${page}`}, 'All keys'), crumbs);
}

/**
 * prefixForm asks for a prefix. target returns the address for a prefix in hexadecimal and the ID of the button that was pressed.
 * @type {(prefix: string, target: (prefix: string, button?: string) => string, ...buttons: Element[]) => Element}
 */
export function prefixForm(prefix, target, ...buttons) {
  const typed = fromHex(prefix);
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const form = new FormData(/** @type {HTMLFormElement} */ (event.target)), value = String(form.get('prefix'));
    const next = target(form.has('hex') ? value : toHex(value), /** @type {SubmitEvent} */ (event).submitter?.id);
    if (location.hash === next) dispatchEvent(new Event('hashchange'));
    else location.hash = next;
  };
  return h('form', {submit},
    h('input', {name: 'prefix', value: typed ?? prefix, placeholder: 'Prefix, such as /registry/', 'aria-label': 'Prefix', autocapitalize: 'none'}),
    h('label', {}, h('input', {type: 'checkbox', name: 'hex', ...typed === null && {checked: ''}}), ' hex'), buttons);
}
