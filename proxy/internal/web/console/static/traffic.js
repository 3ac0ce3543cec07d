// @ts-check
// The charts of calls, in total and for the busiest methods.

import {chart} from './chart.js';
import {card, number} from './dom.js';

/** @typedef {{rate: number, errors: number, p50: number, p99: number, methods: Record<string, Period>}} Period */

/** style.css has a colour for each. */
const methodsMax = 4;

/**
 * seriesOf returns a series for each of the methods with the highest weight. value gets undefined for a period
 * without calls of the method.
 * @type {(periods: Period[], weight: 'rate' | 'errors', value: (part?: Period) => ?number) => import('./chart.js').Series[]}
 */
function seriesOf(periods, weight, value) {
  const total = (/** @type {string} */ name) => periods.reduce((sum, p) => sum + (p.methods[name]?.[weight] ?? 0), 0);
  return [...new Set(periods.flatMap(p => Object.keys(p.methods)))].filter(total).sort((a, b) => total(b) - total(a)).slice(0, methodsMax).sort()
    .map((name, i) => ({name, style: `method${i}`, values: periods.map(p => value(p.methods[name]))}));
}

/** @type {(periods: Period[]) => Element[]} */
export function traffic(periods) {
  const now = periods[0] ?? {rate: 0, errors: 0, p50: 0};
  /** @type {(unit: string, weight: 'rate' | 'errors', value: (part?: Period) => ?number) => Element} */
  const draw = (unit, weight, value) => chart(unit, [{name: 'All', style: 'all', values: periods.map(value)}, ...seriesOf(periods, weight, value)]);
  return [
    card('rate', 'Calls', '', draw('/s', 'rate', p => p?.rate ?? 0)),
    card('latency', 'Latency, p99', `median ${number(now.p50)} ms`, draw(' ms', 'rate', p => p?.rate ? p.p99 : null)),
    card('errors', 'Errors', `${number(100 * now.errors / (now.rate || 1))}% of calls`, draw('/s', 'errors', p => p?.errors ?? 0)),
  ];
}
