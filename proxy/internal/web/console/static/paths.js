// @ts-check
// The folders above a key.

import {address, fromHex} from './address.js';
import {h, text} from './dom.js';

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
