// Saves an answer as a CSV file.

import {h} from './dom.js';

/**
 * NULL is an empty field. A ' comes before each text that a spreadsheet would run as a formula.
 * @param {Cell} cell
 */
function field({kind, text}) {
  if (kind === 'null') return '';
  const safe = kind === 'text' && /^[\t\r]|^[\p{Cc} ]*[-=+@＝＋－＠]/u.test(text) ? `'${text}` : text;
  return /^$|^\\[N.]$|[",;\t\r\n]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
}

/** @param {string} name @param {Answer} answer */
export function saveCSV(name, {columns, rows}) {
  const lines = [columns.map(text => /** @type {Cell} */ ({kind: 'text', text})), ...rows].map(row => `${row.map(field).join()}\r\n`);
  // Without the first mark, Excel does not read UTF-8.
  const href = URL.createObjectURL(new Blob(['\uFEFF', lines.join('')], {type: 'text/csv'}));
  h('a', {href, download: `${name}.csv`}).click();
  setTimeout(() => URL.revokeObjectURL(href), 60000);
}
