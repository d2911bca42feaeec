// The SQL editor: colours, completion, and errors at their place.

import {Refusal} from '../core/api.js';
import {h} from '../core/dom.js';
import {loadEditor} from '../core/libraries.js';
import {completer} from './completion.js';

/** @param {AbortSignal} signal @param {{label: string, text?: string, placeholder?: string, onRun: () => void}} options */
export async function makeEditor(signal, {label, text = '', placeholder, onRun}) {
  const CodeMirror = await loadEditor();
  const element = h('div', 'editor');
  const complete = completer(signal);
  const editor = CodeMirror(element, {
    value: text, mode: 'dataprism', lineNumbers: true, lineWrapping: true, matchBrackets: true, placeholder, screenReaderLabel: label,
    dragDrop: false, smartIndent: false,
    // Tab leaves the editor, as it does any other field.
    extraKeys: {'Ctrl-Enter': onRun, 'Cmd-Enter': onRun, 'Ctrl-Space': complete, 'Tab': false, 'Shift-Tab': false},
  });
  editor.on('inputRead', (_, {text: typed}) => /^[\w.]$/.test(typed.join('\n')) && complete(editor));
  // It can measure its letters only once it is on the page.
  let width = 0;
  const sizes = new ResizeObserver(() => {
    if (element.clientWidth !== width) requestAnimationFrame(() => editor.refresh());
    width = element.clientWidth;
  });
  sizes.observe(element);
  signal.addEventListener('abort', () => sizes.disconnect());

  /** @type {{clear(): void}[]} */
  let marks = [];
  function unmark() {
    for (const mark of marks) mark.clear();
    marks = [];
  }
  editor.on('change', unmark);

  /**
   * Marks the place of an error, if it has one.
   * @param {unknown} error @param {number} start where the text that was sent begins
   */
  function markError(error, start = 0) {
    unmark();
    if (!(error instanceof Refusal) || !error.body.position) return;
    const rest = editor.getValue().slice(start);
    // The node counts characters from 1, and JavaScript counts halves of some.
    let index = [...rest].slice(0, error.body.position - 1).join('').length;
    index = Math.max(0, Math.min(index, rest.trimEnd().length - 1));
    const [word] = /^(?:"[^"\n]*"|'[^'\n]*'|[\p{L}\p{N}_.]+|.?)/u.exec(rest.slice(index)) || [''];
    const from = editor.posFromIndex(start + index);
    marks = [
      editor.markText(from, editor.posFromIndex(start + index + word.length), {className: 'wrong'}),
      editor.addLineWidget(from.line, h('div', 'wrong-line', error.message)),
    ];
    editor.scrollIntoView(from, 48);
  }
  return {element, editor, markError, unmark};
}
