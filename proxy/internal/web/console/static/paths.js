// @ts-check
// Keys travel in hexadecimal, because they need not be text.

import {address, h, text} from './dom.js';

/** @type {(text: string) => string} */
export const toHex = text => Array.from(new TextEncoder().encode(text), b => b.toString(16).padStart(2, '0')).join('');

/**
 * fromHex returns null for bytes that are not printable text.
 * @type {(hex: string) => ?string}
 */
export function fromHex(hex) {
  const decoded = new TextDecoder().decode(Uint8Array.from(hex.match(/../g) ?? [], pair => parseInt(pair, 16)));
  return toHex(decoded) === hex && !/\p{C}/u.test(decoded) ? decoded : null;
}

/**
 * breadcrumbs links to each folder above a key or prefix. A leading slash is not a folder of its own.
 * @type {(hex: string) => Element}
 */
export function breadcrumbs(hex) {
  let prefix = '';
  const crumbs = (hex.toLowerCase().match(/(^..)?(..)*?(2f|$)/gy) ?? []).filter(Boolean).map(segment => {
    const decoded = fromHex(segment), name = text({text: decoded ?? segment, binary: decoded === null, size: segment.length / 2});
    prefix += segment;
    return prefix.length < hex.length ? h('a', {href: address('keys', {prefix})}, name) : name;
  });
  return h('div', {id: 'breadcrumbs', role: 'navigation', 'aria-label': 'Folders'}, h('a', {href: '#keys'}, 'All keys'), crumbs);
}
