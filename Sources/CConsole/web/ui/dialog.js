// Dialogs. The browser keeps the focus inside, closes them with Escape, and gives the focus back.

import {h} from '../core/dom.js';
import {button} from './buttons.js';

/** @param {string} title @param {string} style @param {Child[]} body @returns the dialog, and a signal that ends with it */
export function openDialog(title, style, ...body) {
  const life = new AbortController();
  const dialog = h('dialog', {class: style, 'aria-label': title});
  const close = button('Close', () => dialog.close(), {icon: 'close', style: 'quiet bare'});
  dialog.append(h('div', '', h('header', '', h('h2', '', title), close), h('div', 'body', body)));
  dialog.onmousedown = event => event.target === dialog && dialog.close();
  dialog.onclose = () => {
    life.abort();
    dialog.remove();
  };
  window.addEventListener('hashchange', () => dialog.close(), {signal: life.signal});
  document.body.append(dialog);
  dialog.showModal();
  return {dialog, signal: life.signal};
}

/**
 * Asks before something is done.
 * @param {string} title @param {Child} text @param {string} verb @returns {Promise<boolean>}
 */
export function confirm(title, text, verb, isDangerous = false) {
  const yes = button(verb, () => dialog.close('yes'), {style: isDangerous ? 'danger' : 'primary'});
  const no = button('Cancel', () => dialog.close());
  const {dialog, signal} = openDialog(title, 'narrow', h('div', 'stack', text), h('footer', 'actions', no, yes));
  (dialog.querySelector('textarea') || (isDangerous ? no : yes)).focus();
  return new Promise(resolve => signal.addEventListener('abort', () => resolve(dialog.returnValue === 'yes')));
}
