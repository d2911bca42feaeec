// The relations beside the SQL editor. Choosing a name writes it there.

import {h, put} from '../core/dom.js';
import {fullName, idOf, quoted, sqlName} from '../core/names.js';
import {columnsSQL} from '../ui/completion.js';
import {live} from '../ui/panel.js';
import {card, muted} from '../ui/parts.js';

const shownMax = 60;

/** @param {AbortSignal} signal @param {(text: string) => void} write */
export function namesCard(signal, write) {
  /** @type {Map<string, Row[]>} */
  let relations = new Map();
  const list = h('div', 'names');
  const filter = h('input', {type: 'search', placeholder: 'Filter', 'aria-label': 'Filter the relations', oninput: show});

  /** @param {Row[]} columns */
  function entry(columns) {
    const named = {schema: columns[0].schema, name: columns[0].name};
    return h('details', '', h('summary', '', fullName(named)),
      h('button', {onclick: () => write(`SELECT * FROM ${sqlName(named)} LIMIT 100`)}, h('span', '', 'SELECT *')),
      columns.map(({column_name: name, type}) => h('button', {onclick: () => write(quoted(name))}, h('span', '', name), h('small', '', type))));
  }

  function show() {
    const found = [...relations.values()].filter(([{schema, name}]) => fullName({schema, name}).toLowerCase().includes(filter.value.toLowerCase()));
    put(list, found.slice(0, shownMax).map(entry), found.length > shownMax && muted('Filter to see others.'), !found.length && muted('None has this name.'));
  }

  return card('Relations', filter, live(signal, columnsSQL, Infinity, rows => {
    relations = new Map(rows.map(row => [idOf(row), []]));
    for (const row of rows) (relations.get(idOf(row)) || []).push(row);
    show();
    return null;
  }), list);
}
