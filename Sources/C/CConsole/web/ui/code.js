// Shows SQL in colours, and takes it to the editor.

import {h} from '../core/dom.js';
import {loadEditor} from '../core/libraries.js';
import {button} from './buttons.js';
import {openDialog} from './dialog.js';

/** @param {string} text */
export function code(text) {
  const block = h('pre', {class: 'code', 'data-key': text}, text);
  loadEditor().then(CodeMirror => {
    block.replaceChildren();
    CodeMirror.runMode(text, 'dataprism', (token, style) => block.append(style ? h('span', `cm-${style}`, token) : token));
  }, () => block);
  return block;
}

/** What the editor shows when it is next opened. It is not in the address, so no link can make a user run a statement. */
export const handover = {text: '', runs: false};

/** @param {string} text @param {boolean} runs */
export function openInEditor(text, runs) {
  Object.assign(handover, {text, runs});
  location.hash = '#/sql';
}

/** @param {string} title @param {string[]} statements */
export function showSQL(title, ...statements) {
  openDialog(`The SQL behind “${title}”`, '', statements.map(text =>
    [code(text), h('footer', 'actions', button('Open in the editor', () => openInEditor(text, true), {icon: 'sql'}))]));
}

/** @param {string} title @param {() => string[]} statements */
export function sqlButton(title, statements) {
  const made = button('SQL', () => showSQL(title, ...statements()), {icon: 'code', style: 'quiet small'});
  made.setAttribute('aria-label', `The SQL behind ${title}`);
  return made;
}
