// @ts-check
// Builds elements. Strings always become text nodes, never HTML.

import {address} from './address.js';

/** @typedef {Node | string | number | false | null | undefined} Child */
/** @typedef {{text: string, binary?: boolean, cut?: boolean, size: number, id?: string}} Shown */

/**
 * h returns an element. An attribute that is a function becomes an event listener.
 * @param {string} tag
 * @param {Record<string, string | number | ((event: Event) => void)>} attributes
 * @param {...(Child | Child[])} children
 * @returns {Element}
 */
export function h(tag, attributes, ...children) {
  const element = ['svg', 'path', 'polyline', 'rect'].includes(tag)
    ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') element.addEventListener(name, value);
    else element.setAttribute(name, String(value));
  }
  for (const child of children.flat()) {
    if (child || child === 0) element.append(child instanceof Node ? child : String(child));
  }
  return element;
}

/** @type {(...children: Child[]) => Element} */
export const dim = (...children) => h('span', {class: 'dim'}, children);

/**
 * actions returns a row of buttons and links.
 * @type {(...children: Child[]) => Element}
 */
export const actions = (...children) => h('div', {class: 'actions'}, children);

/** @type {(id: string, title: Child | Child[], note: Child, ...children: (Child | Child[])[]) => Element} */
export const card = (id, title, note, ...children) => h('section', {id}, h('h2', {}, h('span', {}, title), note && dim(note)), ...children);

/**
 * table returns a table, or the text empty if there are no rows. A title that starts with # marks numbers.
 * @type {(titles: string[], rows: (Child | Child[])[][], empty: string) => Element}
 */
export function table(titles, rows, empty) {
  if (!rows.length) return h('p', {class: 'dim'}, empty);
  const kind = (/** @type {number} */ i) => ({class: titles[i].startsWith('#') ? 'number' : ''});
  return h('div', {class: 'scroll'}, h('table', {},
    h('thead', {}, h('tr', {}, titles.map((title, i) => h('th', kind(i), title.replace('#', ''))))),
    h('tbody', {}, rows.map(row => h('tr', {}, row.map((cell, i) => h('td', kind(i), cell)))))));
}

/**
 * redraw replaces the content of an element, and keeps the position to which its table was scrolled.
 * @type {(parent: Element, content: Element) => void}
 */
export function redraw(parent, content) {
  const left = parent.querySelector('.scroll')?.scrollLeft;
  parent.replaceChildren(content);
  parent.querySelector('.scroll')?.scrollTo({left});
}

/** @type {(data: Shown) => Element} */
export const text = data => h('span', {class: 'key'}, data.binary && h('span', {class: 'tag'}, 'hex'), data.text, data.cut && dim('…'));

/** @type {(key: Shown, revision?: string) => Element} */
export const keyLink = (key, revision) => h('a', {href: address('key', {key: key.id ?? '', ...revision && {revision}})}, text(key));

/** @type {(prefix: Shown) => Element} */
export const prefixLink = prefix => h('a', {href: address('keys', {prefix: prefix.id ?? ''})}, text(prefix));

/** @type {(n: number) => string} */
export const number = n => n.toLocaleString('en', {maximumFractionDigits: n >= 100 ? 0 : n >= 1 ? 1 : 2});

/** @type {(n: number, noun: string) => string} */
export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? '' : 's'}`;

/** @type {(n: number) => string} */
export function bytes(n) {
  const unit = Math.max(0, Math.min(4, Math.floor(Math.log10(n) / 3)));
  return `${number(unit ? n / 1000 ** unit : Math.round(n))} ${['B', 'kB', 'MB', 'GB', 'TB'][unit]}`;
}
