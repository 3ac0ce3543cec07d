// @ts-check
// Chooses the page from the address, after a login if one is needed.

import {parse} from './address.js';
import {LoginNeeded, get, rememberFallbacks, report, request} from './api.js';
import {card, h} from './dom.js';
import {create, edit} from './edit.js';
import {key} from './history.js';
import {keys, leases} from './keys.js';
import {member} from './member.js';
import {events, overview, slow, watches} from './overview.js';
import {timeline} from './timeline.js';
import {undo} from './undo.js';

const pages = new Map([
  ['overview', {show: overview, title: 'Overview', root: true}],
  ['member', {show: member, title: '', root: true}],
  ['keys', {show: keys, title: 'Keys', root: false}],
  ['key', {show: key, title: '', root: false}],
  ['create', {show: create, title: '', root: false, writes: true}],
  ['edit', {show: edit, title: '', root: false, writes: true}],
  ['timeline', {show: timeline, title: 'Changes', root: false}],
  ['undo', {show: undo, title: '', root: false, writes: true}],
  ['leases', {show: leases, title: 'Leases', root: false}],
  ['watches', {show: watches, title: 'Watches', root: true}],
  ['events', {show: events, title: 'Events', root: true}],
  ['slow', {show: slow, title: 'Slow requests', root: true}],
]);
const [main, nav, user] = ['main', 'nav', '#user'].map(selector => /** @type {Element} */ (document.querySelector(selector)));
let visit = new AbortController();

async function route() {
  visit.abort();
  const {signal} = visit = new AbortController();
  try {
    /** @type {import('./api.js').Session} */
    const session = await get({signal}, 'session');
    rememberFallbacks(session);
    const allowed = new Map([...pages].filter(([, page]) => (session.root || !page.root) && (session.writes || !page.writes)));
    const {page: wanted, parameters} = parse(location.hash);
    const name = allowed.has(wanted) ? wanted : [...allowed.keys()][0];
    nav.replaceChildren(...[...allowed].filter(([, page]) => page.title).map(([id, page]) =>
      h('a', {href: `#${id}`, ...id.startsWith(name) && {'aria-current': 'page'}}, page.title)));
    showUser(session);
    report();
    main.replaceChildren();
    await allowed.get(name)?.show({parameters, signal, session, main});
  } catch (error) {
    if (!(error instanceof LoginNeeded)) return report(error);
    nav.replaceChildren();
    main.replaceChildren();
    askForLogin('', route);
  }
}

/** @param {import('./api.js').Session} session */
function showUser(session) {
  user.replaceChildren(h('span', {}, session.auth ? `${session.user} ` : 'Authentication is off',
    sessionStorage.getItem('token') && h('button', {click: () => { sessionStorage.clear(); route(); }}, 'Log out')));
}

/** renewLogin reloads the page after its token has expired, unless that would discard typed text. */
function renewLogin() {
  if (!main.querySelector('textarea')) return route();
  if (main.querySelector('#login')) return;
  askForLogin('Your text is kept below', async () => {
    showUser(await get(visit, 'session'));
    main.querySelector('#login')?.remove();
    report();
  });
  scrollTo(0, 0);
}

/** @type {(note: string, proceed: () => Promise<void>) => void} */
function askForLogin(note, proceed) {
  sessionStorage.clear();
  user.replaceChildren();
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const body = JSON.stringify(Object.fromEntries(new FormData(/** @type {HTMLFormElement} */ (event.target))));
    request('login', {method: 'POST', body}).then(response => response.json()).then(({token}) => {
      sessionStorage.setItem('token', token);
      return proceed();
    }).catch(report);
  };
  main.prepend(card('login', 'Log in', note, h('form', {submit},
    h('label', {}, 'User', h('input', {name: 'name', autocomplete: 'username', autocapitalize: 'none', required: ''})),
    h('label', {}, 'Password', h('input', {name: 'password', type: 'password', autocomplete: 'current-password'})),
    h('button', {}, 'Log in'))));
}

addEventListener('hashchange', route);
addEventListener('loginneeded', renewLogin);
route();
