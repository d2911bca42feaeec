// What is around every page: the navigation, the keys, and the choice of the page by the address.

import {link} from '../core/api.js';
import {session} from '../core/catalog.js';
import {h, put} from '../core/dom.js';
import {turns} from '../core/poll.js';
import {switchTheme} from '../core/theme.js';
import {button, linkButton} from './buttons.js';
import {openDialog} from './dialog.js';
import {icon} from './icons.js';
import {logOut} from './login.js';
import {openPalette} from './palette.js';
import {empty, facts, problem} from './parts.js';

/** @typedef {{path: string, title: string, icon: string, key: string, group: string, load: () => Promise<{page: Page}>}} Entry */

export const modifier = /Mac|iPhone|iPad/.test(navigator.platform) ? '⌘' : 'Ctrl';

/** @param {Entry[]} pages */
function showKeys(pages) {
  /** @type {string[][]} */
  const keys = [
    ['Commands and relations', modifier, 'K'], ['Run the SQL', modifier, 'Enter'], ['Complete a name', 'Ctrl', 'Space'],
    ['Move in the graph', '←', '↑', '↓', '→'], ['Light or dark', 'T'], ['This list', '?'],
    ...pages.map(({title, key}) => [title, 'G', key.toUpperCase()]),
  ];
  openDialog('Keys', 'narrow', facts(keys.map(([label, ...names]) => [label, names.map(name => h('kbd', '', name))])));
}

/** @param {Entry[]} pages @param {() => void} palette @param {AbortSignal} signal */
function listenToKeys(pages, palette, signal) {
  let before = '';
  document.addEventListener('keydown', event => {
    const [last, key] = [before, event.key];
    before = '';
    if (document.querySelector('dialog[open]') || event.altKey) return;
    const isCommand = event.ctrlKey || event.metaKey;
    if (isCommand ? key !== 'k' : event.target instanceof Element && event.target.closest('input, textarea, select')) return;
    const page = last === 'g' && pages.find(entry => entry.key === key);
    if (isCommand || key === '/') palette();
    else if (page) location.hash = `#/${page.path}`;
    else if (key === '?') showKeys(pages);
    else if (key === 't') switchTheme();
    else if (key === 'g') before = key;
    else return;
    event.preventDefault();
  }, {signal});
}

/** @param {Entry[]} pages @param {AbortSignal} signal ends when the log-in does */
export function showShell(pages, signal) {
  const hasToken = sessionStorage.getItem('token') !== null;
  const palette = () => openPalette([
    ...pages.map(entry =>
      ({label: entry.title, icon: entry.icon, note: `g ${entry.key}`, run: () => (location.hash = `#/${entry.path}`)})),
    {label: 'Light or dark', icon: 'theme', note: 't', run: switchTheme},
    {label: 'Keys', icon: 'keys', note: '?', run: () => showKeys(pages)},
    ...(hasToken ? [{label: 'Log out', icon: 'sink', note: '', run: logOut}] : []),
  ]);
  const brand = () => h('a', {class: 'brand', href: '#/'}, h('img', {src: 'console/logo.svg', alt: ''}), 'Dataprism');
  const links = pages.map(entry => h('a', {href: `#/${entry.path}`}, icon(entry.icon), entry.title));
  const main = h('main', {tabindex: -1});
  const lost = h('div', {class: 'lost', role: 'alert', hidden: true}, 'The node does not answer. These are the last figures that it gave.');
  const menu = button('Menu', () => showMenu(!side.classList.contains('open')), {icon: 'menu', style: 'quiet bare'});
  const side = h('aside', {class: 'side', onclick: event => event.target.closest('a') && showMenu(false)}, brand(),
    h('button', {class: 'find', onclick: palette}, icon('search'), 'Search', h('kbd', '', `${modifier} K`)),
    h('nav', {'aria-label': 'Pages'}, pages.map((entry, index) =>
      [index > 0 && entry.group !== pages[index - 1].group && h('h2', '', entry.group), links[index]])),
    h('footer', '', h('span', {class: 'who', title: session.user_name}, icon('user'), h('span', '', session.user_name)),
      button('Light or dark', switchTheme, {icon: 'theme', style: 'quiet bare'}),
      button('Keys', () => showKeys(pages), {icon: 'keys', style: 'quiet bare'}),
      hasToken && button('Log out', logOut, {icon: 'sink', style: 'quiet bare'})));
  put(document.body, h('button', {class: 'button skip', onclick: () => main.focus()}, 'Skip to the page'),
    h('header', 'top', menu, brand(), button('Search', palette, {icon: 'search', style: 'quiet bare'})), side, lost, main);

  /** @param {boolean} isOpen */
  function showMenu(isOpen) {
    side.classList.toggle('open', isOpen);
    menu.setAttribute('aria-expanded', String(isOpen));
  }

  const next = turns(signal);
  async function route() {
    const life = next();
    const root = h('div', 'page');
    showMenu(false);
    try {
      const [first, ...rest] = partsOfAddress();
      const entry = pages.find(({path}) => path === (first || pages[0].path));
      links.forEach((item, index) => item.setAttribute('aria-current', pages[index] === entry ? 'page' : 'false'));
      const {page} = entry ? await entry.load() : {page: missing};
      if (life.aborted) return;
      put(main, root);
      window.scrollTo(0, 0);
      main.focus({preventScroll: true});
      await page(root, life, rest);
      // It says which page is complete.
      if (!life.aborted) root.dataset.address = location.hash;
    } catch (error) {
      if (!life.aborted) put(main, h('div', 'page', problem(error), h('div', '', button('Try again', () => location.reload()))));
    }
  }
  for (const name of ['lost', 'reached']) link.addEventListener(name, () => (lost.hidden = name === 'reached'), {signal});
  window.addEventListener('hashchange', route, {signal});
  listenToKeys(pages, palette, signal);
  route();
}

function partsOfAddress() {
  try {
    return location.hash.slice(2).split('/').map(decodeURIComponent);
  } catch (error) {
    return [location.hash];
  }
}

/** @type {Page} */
function missing(root) {
  put(root, h('section', 'card', empty('search', 'There is no such page', linkButton('Go to the pipeline', '#/'))));
}
