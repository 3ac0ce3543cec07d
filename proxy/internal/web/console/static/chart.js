// @ts-check
// Line charts of the last five minutes.

import {h} from './dom.js';

/**
 * ceiling returns the top of an axis: a round number whose half is round too.
 * @type {(peak: number) => number}
 */
function ceiling(peak) {
  const power = 10 ** Math.floor(Math.log10(peak || 1));
  return power * ([1, 2, 4, 6, 8].find(step => step * power >= peak) ?? 10);
}

/**
 * chart draws up to two series of 60 periods, newest first.
 * @type {(unit: string, ...series: number[][]) => Element}
 */
export function chart(unit, ...series) {
  const top = ceiling(Math.max(0, ...series.flat()));
  const tick = (/** @type {number} */ value) => value.toLocaleString('en', {notation: 'compact', maximumSignificantDigits: 2}) + unit;
  return h('div', {class: 'chart'},
    h('div', {class: 'axis y'}, [top, top / 2, 0].map(value => h('span', {}, tick(value)))),
    h('svg', {viewBox: '0 0 60 1', preserveAspectRatio: 'none', role: 'img', 'aria-label': `The last five minutes, from 0 to ${tick(top)}`},
      h('path', {d: 'M0 0H60M0 .5H60M0 1H60M0 0V1M12 0V1M24 0V1M36 0V1M48 0V1M60 0V1'}),
      series.map((values, n) => h('polyline', {class: n ? 'second' : '', points: values.map((v, i) => `${60 - i},${1 - v / top}`).join(' ')}))),
    h('div', {class: 'axis x'}, ['−5 min', '−4', '−3', '−2', '−1', 'now'].map(label => h('span', {}, label))));
}
