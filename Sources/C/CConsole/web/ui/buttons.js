// Buttons. One that waits for the node shows that, and says what came of it.

import {h} from '../core/dom.js';
import {refresh} from '../core/poll.js';
import {icon} from './icons.js';
import {notice, problem} from './parts.js';

/** @param {HTMLElement} message @param {number} seconds */
function toast(message, seconds) {
  const shelf = document.querySelector('.toasts') || document.body.appendChild(h('div', 'toasts'));
  message.append(button('Close this message', () => message.remove(), {icon: 'close', style: 'quiet bare'}));
  shelf.append(message);
  while (shelf.children.length > 3) shelf.children[0].remove();
  setTimeout(() => message.remove(), seconds * 1000);
}

/**
 * Reports a change, and fetches all figures anew.
 * @param {string} text
 */
export function done(text) {
  toast(notice('good', text), 6);
  refresh();
}

/**
 * @param {string} label @param {() => unknown} act
 * @param {{icon?: string, style?: string, refusal?: string | false}} options `style` has some of primary, danger, quiet, small and
 *   bare, which shows only the icon. `refusal` says why the user cannot press it.
 */
export function button(label, act, options = {}) {
  const {style = '', refusal} = options;
  const isBare = style.includes('bare');
  /** @param {MouseEvent} event */
  async function onclick(event) {
    const self = /** @type {HTMLElement} */ (event.currentTarget);
    if (self.hasAttribute('aria-busy')) return;
    if (refusal) return toast(notice('warn', refusal), 6);
    self.setAttribute('aria-busy', 'true');
    try {
      await act();
    } catch (error) {
      if (!(error instanceof DOMException && error.name === 'AbortError')) toast(problem(error), 20);
    }
    self.removeAttribute('aria-busy');
  }
  return h('button', {
    type: 'button', class: `button ${style}`, onclick, 'data-key': label, 'aria-disabled': refusal ? true : null,
    title: refusal || (isBare ? label : null), 'aria-label': isBare ? label : null,
  }, options.icon && icon(options.icon), !isBare && label);
}

/** @param {string} label @param {string} href @param {{icon?: string, style?: string}} options */
export const linkButton = (label, href, options = {}) =>
  h('a', {class: `button ${options.style || ''}`, href}, options.icon && icon(options.icon), label);
