// @ts-check
// Shows how keys differ between two states.

import {report} from './api.js';
import {diff} from './diff.js';
import {bytes, dim, h, keyLink} from './dom.js';

/**
 * @typedef {import('./dom.js').Shown} Shown
 * @typedef {{kind?: string, namespace?: string, name?: string, encryption?: {provider: string, name: string}}} KubernetesObject
 * @typedef {Shown & {kubernetes?: KubernetesObject, hidden?: boolean}} Value
 * @typedef {{key: Shown, before?: Value, after?: Value}} Comparison
 */

/** @type {(object: KubernetesObject) => Element} */
export const identity = ({kind, namespace, name, encryption}) => h('span', {class: 'key'}, h('span', {class: 'tag'}, kind ?? 'encrypted'),
  encryption ? `provider ${encryption.provider}, name ${encryption.name}` : [namespace, name].filter(Boolean).join('/'));

/**
 * difference shows the lines that differ. A value is missing if the key did not exist.
 * @type {(before?: Value, after?: Value) => Element}
 */
export function difference(before, after) {
  const kinds = {' ': '', '+': 'added', '-': 'removed'}, encrypted = [after, before].find(value => value?.kubernetes?.encryption)?.kubernetes;
  if (before?.hidden || after?.hidden) return h('p', {class: 'dim'}, 'The contents are hidden.');
  if (encrypted) return h('p', {}, identity(encrypted));
  if (before && after && before.text === after.text) {
    return h('p', {class: 'dim'}, after.cut || after.kubernetes || before.size !== after.size ? 'The part that is shown did not change.' : 'The content did not change.');
  }
  return h('pre', {class: (after ?? before)?.binary ? 'dump' : ''},
    diff(before?.text, after?.text).map(([mark, line]) => h('span', {class: kinds[mark]}, `${mark} ${line}`)));
}

/** @type {(comparison: Comparison) => Element} */
export function comparison({key, before, after}) {
  const value = after ?? before, object = value?.kubernetes;
  const sizes = [before, after].flatMap(v => v ? [bytes(v.size)] : []).join(' → ');
  return h('div', {class: 'comparison'},
    h('p', {}, keyLink(key), ' ', dim(after ? before ? 'update' : 'create' : 'delete', sizes && `, ${sizes}`, value?.binary && ', binary',
      (before?.cut || after?.cut) && ', only the start is compared'), ' ', object && !object.encryption && identity(object)),
    value && difference(before, after));
}

/**
 * secretToggle returns a button that calls draw with the opposite of reveal, if one of the values is a Secret.
 * @type {(comparisons: Comparison[], reveal: boolean, draw: (reveal: boolean) => Promise<void>) => Element | false}
 */
export const secretToggle = (comparisons, reveal, draw) => (reveal || comparisons.some(c => c.before?.hidden || c.after?.hidden)) &&
  h('button', {class: 'reveal', type: 'button', click: () => draw(!reveal).catch(report)}, reveal ? 'Hide Secrets' : 'Show Secrets');
