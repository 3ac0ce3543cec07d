// @ts-check
// Calls the console's API. The token lasts until the tab is closed.

import {h} from './dom.js';

/**
 * A Page is one visit of an address. Its signal fires when the user moves on.
 * @typedef {{parameters: URLSearchParams, signal: AbortSignal, session: Session, main: Element}} Page
 * @typedef {{auth: boolean, user: string, root: boolean, jaeger: string, writes: boolean, fallbacks?: string[]}} Session
 */

export class LoginNeeded extends Error {}
class Unreachable extends Error {}

/** @type {string[]} */
let fallbacks = [];

/**
 * rememberFallbacks keeps the URLs of the other consoles, for the time when this one cannot be asked.
 * @param {Session} session
 */
export function rememberFallbacks(session) {
  fallbacks = (session.fallbacks ?? []).filter(url => /^https?:/.test(url) && url !== location.origin);
}

/**
 * unreachable replaces the TypeError with which a browser reports a failed connection.
 * @type {(error: unknown) => never}
 */
const unreachable = error => {
  throw error instanceof TypeError ? new Unreachable(`The console at ${location.host} does not answer`) : error;
};

/** @type {(path: string, options: RequestInit) => Promise<Response>} */
export async function request(path, options) {
  const token = sessionStorage.getItem('token');
  const headers = {'Content-Type': 'application/json', ...token && {Authorization: token}};
  const response = await fetch(`api/${path}`, {...options, headers}).catch(unreachable);
  if (response.ok) return response;
  const {error} = await response.json().catch(() => ({error: `HTTP status ${response.status}`}));
  throw response.status === 401 ? new LoginNeeded(error) : new Error(error);
}

/** @type {(page: {signal: AbortSignal}, path: string, query?: Record<string, string>) => Promise<any>} */
export async function get({signal}, path, query = {}) {
  const result = await (await request(`${path}?${new URLSearchParams(query)}`, {signal})).json();
  signal.throwIfAborted();
  return result;
}

/** @type {(page: Page, path: string, body: object) => Promise<any>} */
export async function post({signal}, path, body) {
  const result = await (await request(path, {signal, method: 'POST', body: JSON.stringify(body)})).json();
  signal.throwIfAborted();
  return result;
}

/**
 * lines yields the JSON lines of a streamed response.
 * @type {(page: Page, path: string, query: Record<string, string>, method?: string) => AsyncGenerator<any>}
 */
export async function* lines({signal}, path, query, method = 'GET') {
  const response = await request(`${path}?${new URLSearchParams(query)}`, {signal, method});
  const reader = /** @type {ReadableStream} */ (response.body).pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = '', part; !(part = await reader.read().catch(unreachable)).done;) {
    signal.throwIfAborted();
    const complete = (rest + part.value).split('\n');
    rest = complete.pop() ?? '';
    yield* complete.map(line => JSON.parse(line));
  }
}

/**
 * report shows an error above the page, or removes it. An expired login makes the page ask for a new one.
 * @param {unknown} [error]
 */
export function report(error) {
  if (error instanceof DOMException && error.name === 'AbortError') return;
  if (error instanceof LoginNeeded) dispatchEvent(new Event('loginneeded'));
  const bar = /** @type {HTMLElement} */ (document.getElementById('error'));
  bar.hidden = !error;
  bar.textContent = error instanceof Error ? error.message : '';
  if (!(error instanceof Unreachable)) return;
  const links = fallbacks.flatMap(url => [' ', h('a', {href: url + '/' + location.hash}, url)]);
  bar.append('. Its process may be down while the rest of the cluster works. ', ...links.length
    ? ['Open another console:', ...links]
    : ['Open the console of another member or proxy, or run `holdfast status` with all endpoints.']);
}

/**
 * every calls refresh now and then after each pause, while the page is visible. It leaves selected text alone.
 * @type {(page: Page, seconds: number, refresh: () => Promise<void>) => Promise<void>}
 */
export async function every(page, seconds, refresh) {
  for (let first = true, failed = false; !page.signal.aborted; first = false) {
    if (first || !document.hidden && getSelection()?.isCollapsed) {
      await refresh().then(() => { if (failed) report(); failed = false; }, error => { failed = true; report(error); });
    }
    await new Promise(resolve => setTimeout(resolve, (failed ? 2 : seconds) * 1000));
  }
}
