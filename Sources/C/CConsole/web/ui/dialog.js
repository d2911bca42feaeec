// Dialogs. The browser keeps the focus inside, closes them with Escape, and gives the focus back.

import {h, put} from '../core/dom.js';
import {button} from './buttons.js';
import {problem} from './parts.js';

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

/**
 * A form. It stays open, with the reason, if `act` fails or returns a notice.
 * @param {string} title @param {Child} fields @param {string} verb @param {() => unknown} act @returns {Promise<unknown>} once it is closed
 */
export function ask(title, fields, verb, act) {
  const [trouble, yes] = [h('div', {hidden: true}), h('button', 'button primary', verb)];
  const form = h('form', {class: 'stack', async onsubmit(event) {
    event.preventDefault();
    if (yes.hasAttribute('aria-busy')) return;
    yes.setAttribute('aria-busy', 'true');
    const outcome = await Promise.resolve().then(act).catch(problem);
    yes.removeAttribute('aria-busy');
    trouble.hidden = false;
    if (outcome instanceof Node) put(trouble, outcome);
    else dialog.close();
  }}, fields, trouble, h('footer', 'actions', button('Cancel', () => dialog.close()), yes));
  const {dialog, signal} = openDialog(title, 'narrow', form);
  /** @type {HTMLElement} */ (form.elements[0]).focus();
  return new Promise(resolve => signal.addEventListener('abort', resolve));
}
