// The command palette: goes to any page or relation, and presses the buttons of this page.

import {loadRelations} from '../core/catalog.js';
import {h, put} from '../core/dom.js';
import {address, fullName} from '../core/names.js';
import {openDialog} from './dialog.js';
import {icon} from './icons.js';
import {empty, problem} from './parts.js';

/** @typedef {{label: string, icon: string, note: string, run: () => unknown}} Command */

const shownMax = 50;

/**
 * Those in the rows of tables are left out: their labels do not say which row they are for.
 * @returns {Command[]}
 */
function buttonsOfPage() {
  return [...document.querySelectorAll('main button.button:not([aria-disabled], .quiet, td *)')]
    .flatMap(found => (found instanceof HTMLElement && found.offsetParent && found.textContent
      ? [{label: found.textContent, icon: 'run', note: 'this page', run: () => found.click()}] : []));
}

/** @param {Command[]} general */
export function openPalette(general) {
  let commands = [...buttonsOfPage(), ...general];
  /** @type {Command[]} */
  let shown = [];
  let chosen = 0;
  const list = h('div', {role: 'listbox', id: 'commands', 'aria-label': 'Commands', tabindex: -1});
  const input = h('input', {
    placeholder: 'Go to a page or a relation, or do something', 'aria-label': 'Command', role: 'combobox', 'aria-expanded': true,
    'aria-controls': 'commands', autocomplete: 'off', spellcheck: 'false', oninput: () => show(0), onkeydown,
  });
  const {dialog, signal} = openDialog('Commands', 'palette', h('div', 'ask', icon('search'), input, h('kbd', '', 'esc')), list);

  /** @param {Command} command */
  function run(command) {
    dialog.close();
    command.run();
  }

  /** @param {number} place */
  function show(place) {
    const typed = input.value.trim().toLowerCase();
    const rank = (/** @type {Command} */ {label}) => (label.toLowerCase() === typed ? 0 : label.toLowerCase().startsWith(typed) ? 1 : 2);
    shown = commands.filter(({label}) => typed.split(/\s+/).every(word => label.toLowerCase().includes(word)))
      .sort((one, other) => rank(one) - rank(other)).slice(0, shownMax);
    chosen = (place + shown.length) % shown.length || 0;
    put(list, shown.map((command, index) =>
      h('div', {role: 'option', id: `command-${index}`, 'aria-selected': index === chosen, onclick: () => run(command)},
        icon(command.icon), h('span', '', command.label), h('small', '', command.note))),
    !shown.length && empty('search', 'Nothing has this name'));
    input.setAttribute('aria-activedescendant', `command-${chosen}`);
    list.children[chosen].scrollIntoView({block: 'nearest'});
  }

  /** @param {KeyboardEvent} event */
  function onkeydown(event) {
    if (event.key === 'ArrowDown') show(chosen + 1);
    else if (event.key === 'ArrowUp') show(chosen - 1);
    else if (event.key === 'Enter' && shown[chosen]) run(shown[chosen]);
    else return;
    event.preventDefault();
  }

  show(0);
  input.focus();
  loadRelations(signal).then(all => {
    commands = commands.concat([...all.values()].map(relation => ({
      label: fullName(relation), icon: relation.kind, note: relation.kind,
      run: () => (location.hash = address('relations', relation.schema, relation.name)),
    })));
    show(chosen);
  }, error => signal.aborted || list.after(problem(error)));
}
