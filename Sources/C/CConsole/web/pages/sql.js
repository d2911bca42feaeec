// The SQL editor, with answers as tables and charts.

import {Refusal, query} from '../core/api.js';
import {h, patch, put} from '../core/dom.js';
import {poll, refresh, turns} from '../core/poll.js';
import {button} from '../ui/buttons.js';
import {code, handover} from '../ui/code.js';
import {openDialog} from '../ui/dialog.js';
import {makeEditor} from '../ui/editor.js';
import {card, empty, heading, loading, notice, problem} from '../ui/parts.js';
import {csvButton, summary, tableDisplay} from '../ui/result.js';
import {chartDisplay} from '../ui/result-chart.js';
import {modifier} from '../ui/shell.js';
import {namesCard} from './sql-names.js';
import {savedQueries, secret} from './sql-saved.js';

const historyMax = 20;

const quotedOrComment = /\b[eE]'(?:[^'\\]|\\[^]|'')*'|'[^']*'|"[^"]*"|(\$\w*\$)[^]*?\1|--.*|\/\*[^]*?\*\//g;

/** A query that runs again must not write again. */
const readOnly = (/** @type {string} */ text) => `BEGIN READ ONLY;\n${text}\n;COMMIT`;
/** A second statement could end that transaction, or let it write. */
const isSingle = (/** @type {string} */ text) => !/;\s*[^\s;]/.test(text.replace(quotedOrComment, ' '));

/** @returns {string[]} */
const earlier = () => JSON.parse(sessionStorage.getItem('statements') || '[]');

/** @param {string} name @param {string} text */
function keep(name, text) {
  if (!secret.test(text) && text.length < 1 << 20) sessionStorage.setItem(name, text);
}

/**
 * The node advises a SET "in the same session", but each run is a session of its own.
 * @param {unknown} error
 */
function consentAdvice(error) {
  const found = error instanceof Refusal && /SET accept = '.*'(?= in the same session)/.exec(error.body.hint || '');
  return found && notice('warn', 'Each run is a session of its own. Put this line before the statement, and run both together:', code(`${found[0]};`));
}

/** @type {Page} */
export async function page(root, signal) {
  const given = {...handover};
  handover.text = '';
  const {element, editor, markError, unmark} = await makeEditor(signal, {
    label: 'SQL', text: given.text || sessionStorage.getItem('draft') || '', onRun: run,
    placeholder: 'SELECT name, state, rows FROM dataprism.views',
  });
  if (signal.aborted) return;
  editor.on('change', () => keep('draft', editor.getValue()));
  const displays = {Table: tableDisplay(), Chart: chartDisplay(signal)};
  const [state, trouble, body, switches] = [h('span', {class: 'muted'}), h('div'), h('div'), h('span', 'actions')];
  const [nextRun, nextRepeat] = [turns(signal), turns(signal)];
  const stop = button('Cancel', cancel, {icon: 'close'});
  let [shown, isLive] = [/** @type {keyof displays} */ ('Table'), false];
  /** @type {{text: string, answer: Answer} | null} */
  let last = null;

  function show() {
    const toggle = (/** @type {string} */ label, /** @type {boolean} */ isOn, /** @type {() => void} */ act) => {
      const made = button(label, act, {style: 'small'});
      made.setAttribute('aria-pressed', String(isOn));
      return made;
    };
    const ran = last;
    patch(switches, h('span', 'joined', /** @type {const} */ (['Table', 'Chart']).map(name => toggle(name, shown === name, () => {
      shown = name;
      show();
    }))), toggle('Live', isLive, () => {
      isLive = !isLive;
      repeat();
      show();
    }), ran && ran.answer.hasRows && csvButton('answer', signal, () => (ran.answer.isCut ? readOnly(ran.text) : ran.answer),
      ran.answer.isCut && !isSingle(ran.text) && 'To save more rows than are shown, run the query alone.', true));
    patch(state, last && [isLive && last.answer.hasRows && h('i', 'dot live'), last.answer.hasRows && summary(last.answer)]);
    if (!last) return;
    const display = last.answer.hasRows ? displays[shown] : displays.Table;
    if (!display.element.isConnected) put(body, display.element);
    display.show(last.answer);
  }

  function repeat() {
    const [life, ran] = [nextRepeat(), last];
    if (!isLive || !ran || !ran.answer.hasRows) return;
    const refuse = () => patch(trouble, notice('warn', 'Only a query can be live, and only one. This has run once.'));
    if (!isSingle(ran.text)) {
      refuse();
      return;
    }
    poll(life, 1, async () => {
      ran.answer = await query(readOnly(ran.text), life, {isTyped: true});
      patch(trouble);
      show();
    }, error => {
      const writes = error instanceof Refusal && ['25001', '25006'].includes(error.body.code);
      if (!writes) return patch(trouble, problem(error));
      nextRepeat();
      return refuse();
    });
  }

  function cancel() {
    nextRun();
    stop.hidden = true;
    put(body, empty('stop', 'Cancelled', 'A change that was complete by then stays.'));
    editor.focus();
  }

  /** Runs the selection, or else all. */
  async function run() {
    const text = editor.getSelection() || editor.getValue();
    if (!text.trim() || !stop.hidden) return;
    const [life, start] = [nextRun(), editor.getSelection() ? editor.indexFromPos(editor.getCursor('from')) : 0];
    [last, stop.hidden] = [null, false];
    nextRepeat();
    unmark();
    put(trouble);
    put(body, loading());
    show();
    if (!secret.test(text)) keep('statements', JSON.stringify([text, ...earlier().filter(other => other !== text)].slice(0, historyMax)));
    try {
      last = {text, answer: await query(text, life, {isTyped: true})};
      if (!last.answer.hasRows) refresh();
      show();
      repeat();
    } catch (error) {
      if (life.aborted) return;
      put(body);
      put(trouble, problem(error), consentAdvice(error));
      markError(error, start);
    }
    stop.hidden = true;
  }

  function showEarlier() {
    const {dialog} = openDialog('Earlier statements of this tab', '', earlier().map(text => h('button', {class: 'earlier', onclick() {
      dialog.close();
      editor.setValue(text);
      editor.focus();
    }}, code(text))), !earlier().length && empty('sql', 'None yet'));
  }

  const saved = savedQueries(signal, editor);
  stop.hidden = true;
  put(body, empty('sql', 'The answer appears here', `${modifier}+Enter runs the selection, or else all. Ctrl+Space completes a name.`));
  put(root, heading('SQL editor', 'Query any relation, or change the pipeline.'),
    h('div', 'workbench', h('div', 'stack',
      card('Statements', [button('Earlier', showEarlier), button('Save', saved.save), stop, button('Run', run, {icon: 'run', style: 'primary'})], element),
      card('Answer', [state, switches], trouble, body)),
    h('div', 'stack', saved.element, namesCard(signal, text => {
      editor.replaceSelection(text);
      editor.focus();
    }))));
  show();
  editor.refresh();
  editor.focus();
  editor.setCursor(editor.posFromIndex(editor.getValue().length));
  if (given.text && given.runs) run();
}
