// @ts-check
// Line charts of up to five minutes. The legend shows the values under the pointer, or else the newest.

import {dim, h, number} from './dom.js';

/**
 * A Series has a value for each period, newest first, or null where there is none. style is a CSS class.
 * @typedef {{name: string, style: string, values: (?number)[]}} Series
 */

const periodSeconds = 5, periodsPerMinute = 60 / periodSeconds;

/**
 * pointed is the period under the pointer, in all charts. It outlasts their redrawing.
 * @type {?number}
 */
let pointed = null;

/** @type {(period: ?number) => void} */
function point(period) {
  pointed = period;
  for (const element of document.querySelectorAll('.chart')) element.dispatchEvent(new Event('pointed'));
}

addEventListener('hashchange', () => point(null));
// A chart that is replaced under the pointer gets no pointerleave.
addEventListener('pointerover', event => { if (pointed !== null && !(event.target instanceof Element && event.target.closest('.plot'))) point(null); });

/**
 * ceiling returns the top of an axis: a round number whose half is round too.
 * @type {(peak: number) => number}
 */
function ceiling(peak) {
  const power = 10 ** Math.floor(Math.log10(peak || 1));
  return power * ([1, 2, 4, 6, 8].find(step => step * power >= peak) ?? 10);
}

/** @type {(unit: string, series: Series[]) => Element} */
export function chart(unit, series) {
  const top = ceiling(Math.max(0, ...series.flatMap(s => s.values.map(Number))));
  const minutes = Math.max(1, Math.ceil((series[0].values.length - 1) / periodsPerMinute)), width = minutes * periodsPerMinute;
  const marks = Array.from({length: minutes + 1}, (_, i) => i);
  const tick = (/** @type {number} */ value) => value.toLocaleString('en', {notation: 'compact', maximumSignificantDigits: 2}) + unit;
  const cursor = h('path', {class: 'cursor'}), legend = h('div', {class: 'legend'});
  const show = () => {
    cursor.setAttribute('d', pointed === null ? '' : `M${width - pointed} 0V1`);
    legend.replaceChildren(dim(pointed ? `${pointed * periodSeconds} s ago` : 'now'), ...series.map(({name, style, values}) => {
      const value = values[pointed ?? 0];
      return h('span', {class: style}, `${name} `, h('b', {}, typeof value === 'number' ? number(value) + unit : '–'));
    }));
  };
  const follow = (/** @type {Event} */ event) => {
    const box = plot.getBoundingClientRect(), x = /** @type {PointerEvent} */ (event).clientX;
    point(Math.max(0, Math.min(width, Math.round((box.right - x) / box.width * width))));
  };
  const plot = h('svg', {
    class: 'plot', viewBox: `0 0 ${width} 1`, preserveAspectRatio: 'none', role: 'img', pointermove: follow, pointerdown: follow,
    'aria-label': `The last ${minutes} min, from 0 to ${tick(top)}`,
  },
  h('path', {d: [0, 0.5, 1].map(y => `M0 ${y}H${width}`).concat(marks.map(m => `M${m * periodsPerMinute} 0V1`)).join('')}),
  series.map(({style, values}) =>
    h('polyline', {class: style, points: values.flatMap((v, i) => v === null ? [] : `${width - i},${1 - v / top}`).join(' ')})),
  cursor);
  show();
  return h('div', {class: 'chart', pointed: show},
    h('div', {class: 'axis y'}, [top, top / 2, 0].map(value => h('span', {}, tick(value)))), plot,
    h('div', {class: 'axis x'}, marks.map(m => h('span', {}, m === minutes ? 'now' : `−${minutes - m}${m ? '' : ' min'}`))), legend);
}
