// Completes the names of relations and columns, and the words of SQL.

import {sql} from '../core/api.js';
import {h} from '../core/dom.js';
import {words} from '../core/libraries.js';
import {quoted, sqlName} from '../core/names.js';
import {poll} from '../core/poll.js';

export const columnsSQL = `SELECT table_schema AS schema, table_name AS name, column_name, udt_name AS type FROM information_schema.columns
WHERE table_schema = 'dataprism' OR table_schema IN (SELECT schema FROM dataprism.relations EXCEPT SELECT schema FROM dataprism.versions)
ORDER BY table_schema = 'dataprism', 1, 2, ordinal_position`;

const functions = 'avg coalesce count date_trunc extract greatest hop least lower max min now round row_number sum tumble upper'.split(' ');

/** @typedef {{text: string, note: string}} Offer */

/** @param {Row[]} columns @param {string} text all of the editor's @param {string} owner what stands before a dot @returns {Offer[]} */
function offers(columns, text, owner) {
  const named = new Set(text.toLowerCase().split(/[^\p{L}\p{N}_]+/u));
  const asColumn = (/** @type {Row} */ row) => ({text: quoted(row.column_name), note: row.type});
  const inText = columns.filter(row => named.has(row.name.toLowerCase()) && (row.schema === 'public' || named.has(row.schema.toLowerCase())));
  if (owner) {
    const inSchema = columns.filter(row => row.schema === owner).map(row => ({text: quoted(row.name), note: 'relation'}));
    const alias = new RegExp(`(\\w+)"?\\s+(?:as\\s+)?${owner}(?![\\w.])`, 'i').exec(text);
    const own = inText.filter(row => row.name === owner || (alias && row.name === alias[1]));
    return inSchema.length ? inSchema : (own.length ? own : inText).map(asColumn);
  }
  return [
    ...inText.map(asColumn),
    ...columns.map(row => (row.schema === 'dataprism' ? {text: 'dataprism', note: 'schema'}
      : {text: sqlName({schema: row.schema, name: row.name}), note: 'relation'})),
    ...words.map(word => ({text: word.toUpperCase(), note: ''})),
    ...functions.map(name => ({text: name, note: 'function'})),
  ];
}

/** @param {AbortSignal} signal @returns {(editor: Editor) => void} */
export function completer(signal) {
  /** @type {Row[]} */
  let columns = [];
  // If that fails, only words are completed.
  poll(signal, Infinity, async () => (columns = await sql(columnsSQL, {signal})), () => undefined);

  /** @param {Editor} editor */
  function hint(editor) {
    const to = editor.getCursor();
    const [, owner = '', typed] = /(?:(\w+)\.)?(\w*)$/.exec(editor.getLine(to.line).slice(0, to.ch)) || ['', '', ''];
    const plain = (/** @type {Offer} */ offer) => offer.text.replaceAll('"', '').toLowerCase();
    const fitting = offers(columns, editor.getValue(), owner).filter(offer => plain(offer).startsWith(typed.toLowerCase()));
    // A whole word needs nothing more, so Enter begins a new line.
    const isOver = /string|comment/.test(editor.getTokenTypeAt(to) || '') || fitting.some(offer => offer.text.length === typed.length);
    const list = [...new Map((isOver ? [] : fitting).map(offer => [offer.text, offer])).values()].slice(0, 50).map(({text, note}) =>
      ({text, render: (/** @type {HTMLElement} */ item) => item.append(h('span', '', text), h('small', '', note))}));
    return {list, from: {line: to.line, ch: to.ch - typed.length}, to};
  }
  return editor => editor.showHint({hint: () => hint(editor), completeSingle: false});
}
