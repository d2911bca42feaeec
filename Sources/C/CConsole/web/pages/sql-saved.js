// Saved queries. This browser keeps them, for each user.

import {session} from '../core/catalog.js';
import {h, patch} from '../core/dom.js';
import {button} from '../ui/buttons.js';
import {ask, confirm} from '../ui/dialog.js';
import {card, field, muted, notice} from '../ui/parts.js';

/** Such a text is kept nowhere. */
export const secret = /password|dp_\w{8}/i;

const place = () => `queries of ${session.user_name}`;
/** @returns {Map<string, string>} */
const load = () => new Map(JSON.parse(localStorage.getItem(place()) || '[]'));

/** @param {AbortSignal} signal @param {Editor} editor */
export function savedQueries(signal, editor) {
  const list = h('div', 'saved');
  let opened = '';

  /** @param {(all: Map<string, string>) => unknown} edit */
  function change(edit) {
    const all = load();
    edit(all);
    localStorage.setItem(place(), JSON.stringify([...all].sort(([one], [other]) => one.localeCompare(other))));
    show();
  }

  function show() {
    patch(list, [...load()].map(([name, text]) => h('div', {'data-key': name},
      h('button', {title: text.slice(0, 500), onclick() {
        opened = name;
        editor.setValue(text);
        editor.focus();
      }}, name),
      button(`Delete ${name}`, async () => {
        if (!await confirm(`Delete “${name}”?`, 'Only this browser has it.', 'Delete', true)) return;
        change(all => all.delete(name));
        editor.focus();
      }, {icon: 'close', style: 'quiet bare'}))), !load().size && muted('None yet. This browser keeps them.'));
  }

  async function save() {
    const [text, name] = [editor.getValue(), h('input', {value: opened, required: true, maxlength: 80, pattern: '.*\\S.*'})];
    await ask('Save the query', field('Name', name, 'A query with the same name is replaced.'), 'Save', () => {
      if (!text.trim()) return notice('bad', 'The editor is empty.');
      if (secret.test(text)) return notice('bad', 'It may have a password or a token, so it is not saved.');
      opened = name.value.trim();
      return change(all => all.set(opened, text));
    });
  }

  window.addEventListener('storage', show, {signal});
  show();
  return {element: card('Saved queries', null, list), save};
}
