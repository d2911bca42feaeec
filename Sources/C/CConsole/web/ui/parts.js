// The small parts that all pages are made of.

import {Refusal} from '../core/api.js';
import {h} from '../core/dom.js';
import {capital, percent} from '../core/format.js';
import {address, fullName} from '../core/names.js';
import {icon} from './icons.js';

/** @type {Record<string, string[]>} */
const states = {
  good: ['ready', 'running', 'alive', 'met', 'ok', 'switched', 'holds', 'fits', 'goes on', 'added', 'created', 'whole', 'passes'],
  busy: ['building', 'starting', 'staged', 'changed', 'renamed', 'coordinator', 'takes'],
  warn: ['late', 'stale', 'waiting', 'paused', 'pending', 'suspect', 'draining', 'violated', 'partly', 'pauses', 'large', 'silent',
    'refusals', 'nulls', 'skewed', 'malformed'],
  bad: ['stopped', 'dead', 'failed', 'firing', 'holding', 'blocked', 'freezes', 'breaks', 'overflows', 'does not fit', 'never', 'dropped',
    'damaged', 'broken'],
};

/**
 * The colour of a state.
 * @param {string} state
 */
export const tone = state => Object.keys(states).find(name => states[name].includes(state)) || 'calm';

/** @param {string} state */
export const badge = state => h('span', `badge ${tone(state)}`, state);

/** @param {string} text */
export const muted = text => h('span', 'muted', text);

/** @param {Named | Row} named @param {string} [kind] */
export function relationLink(named, kind) {
  const href = address('relations', named.schema, named.name);
  return h('a', {class: 'name', href}, kind && icon(kind), h('span', '', fullName(/** @type {Named} */ (named))));
}

/** @param {string} title @param {string} subtitle @param {Child[]} actions */
export function heading(title, subtitle, ...actions) {
  document.title = `${title} · Dataprism`;
  return h('header', 'heading', h('div', '', h('h1', '', title), h('p', '', subtitle)), h('div', 'actions', actions));
}

/** @param {string} title @param {Child} actions @param {Child[]} body */
export const card = (title, actions, ...body) =>
  h('section', {class: 'card', 'aria-label': title}, h('header', '', h('h2', '', title), h('div', 'actions', actions)), body);

/**
 * Says that there is nothing, and what would bring something.
 * @param {string} name @param {string} title @param {Child[]} advice
 */
export const empty = (name, title, ...advice) => h('div', 'empty', icon(name), h('strong', '', title), advice.map(line => h('div', '', line)));

export const loading = () => h('div', {class: 'loading', role: 'progressbar', 'aria-label': 'Loading'}, h('i'), h('i'), h('i'));

/** @param {string} role */
export const needsRole = role => h('section', 'card', empty('lock', `This page needs the role ${role}`, 'An administrator can grant it.'));

/** @param {'good' | 'warn' | 'bad'} kind @param {Child[]} text */
export const notice = (kind, ...text) =>
  h('div', {class: `notice ${kind}`, role: kind === 'bad' ? 'alert' : 'status'}, icon(kind === 'good' ? 'check' : 'warning'), h('div', '', text));

/**
 * Shows what went wrong. A fault of the console itself also goes to the browser's log.
 * @param {unknown} error
 */
export function problem(error) {
  if (error instanceof Refusal) return notice('bad', capital(error.message), error.body.hint && h('p', '', error.body.hint));
  // The user has left the page.
  if (error instanceof DOMException && error.name === 'AbortError') return notice('warn', 'Cancelled.');
  window.reportError(error);
  return notice('bad', String(error));
}

/** @param {number} share from 0 to 1 */
export const meter = share =>
  h('span', 'meter', h('span', '', h('i', {style: `width: ${Math.min(100, share * 100).toFixed(1)}%`})), percent(share));

/** @param {[string, Child][]} pairs */
export const facts = pairs => h('dl', 'facts', pairs.map(([name, value]) => h('div', '', h('dt', '', name), h('dd', '', value))));

/** @param {string} label @param {HTMLElement} control @param {string} [help] */
export const field = (label, control, help) => h('label', 'field', h('span', '', label), control, help && h('small', '', help));

/** @param {string[]} options @param {string} chosen @param {(option: string) => void} onChoice */
export function select(options, chosen, onChoice) {
  return h('select', {onchange: event => onChoice(event.target.value)},
    options.map(option => h('option', {value: option, selected: option === chosen}, option)));
}

/**
 * Links to the parts of a page.
 * @param {[string, string][]} links labels and addresses @param {string} current its label
 */
export const tabs = (links, current) => h('nav', {class: 'tabs', 'aria-label': 'Parts of this page'},
  links.map(([label, href]) => h('a', {href, 'aria-current': label === current ? 'page' : null}, label)));

/** @param {Child} value */
const dimmed = value => (value === '–' ? h('span', 'muted unknown', value) : value);

/** @template Item @param {Item[]} items @param {Column<Item>[]} columns @param {(item: Item) => string} [key] */
export function table(items, columns, key) {
  const title = (/** @type {Column<Item>} */ column) => (column.style === 'actions' ? h('span', 'unseen', column.title) : column.title);
  return h('div', 'scroll', h('table', '',
    h('thead', '', h('tr', '', columns.map(column => h('th', {class: column.style, scope: 'col'}, title(column))))),
    h('tbody', '', items.map(item =>
      h('tr', {'data-key': key && key(item)}, columns.map(column =>
        h('td', {class: column.style, 'data-title': column.title}, dimmed(column.cell(item)))))))));
}
