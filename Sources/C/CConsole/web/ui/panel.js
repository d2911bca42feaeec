// Parts of a page that show the rows of one query, stay up to date, and tell their SQL.

import {sql} from '../core/api.js';
import {h, patch} from '../core/dom.js';
import {poll} from '../core/poll.js';
import {showSQL, sqlButton} from './code.js';
import {icon} from './icons.js';
import {card, loading, problem} from './parts.js';

/**
 * If a request fails, the last rows stay, below the reason.
 * @param {AbortSignal} signal @param {string} text @param {number} seconds @param {(rows: Row[]) => Child} render
 */
export function live(signal, text, seconds, render) {
  const [trouble, body] = [h('div'), h('div', '', loading())];
  poll(signal, seconds, async () => {
    patch(body, render(await sql(text, {signal})));
    patch(trouble);
  }, error => {
    if (body.querySelector('.loading')) patch(body);
    patch(trouble, problem(error));
  });
  return h('div', 'live', trouble, body);
}

/**
 * @param {AbortSignal} signal
 * @param {{title: string, sql: string, seconds?: number, actions?: Child, render: (rows: Row[]) => Child}} options
 */
export function panel(signal, {title, sql: text, seconds = 3, actions, render}) {
  return card(title, [actions, sqlButton(title, () => [text])], live(signal, text, seconds, render));
}

/** @typedef {{label: string, value: Child, note?: string}} Tile */

/**
 * Large figures of a query's one row.
 * @param {AbortSignal} signal @param {string} text @param {(row: Row) => Tile[]} render
 */
export function tiles(signal, text, render) {
  return live(signal, text, 2, ([row]) => h('div', 'tiles', render(row || {}).map(({label, value, note}) =>
    h('button', {class: 'tile', type: 'button', title: 'Show the SQL', onclick: () => showSQL(label, text)},
      h('span', 'label', label, icon('code')), h('strong', '', value), h('small', '', note)))));
}
