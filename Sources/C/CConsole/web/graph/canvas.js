// Draws relations as a graph. dagre places them. The user moves by dragging, scrolling or the arrow keys.

import {stateOf} from '../core/catalog.js';
import {h, patch, svg} from '../core/dom.js';
import {compact, rate, seconds} from '../core/format.js';
import {fullName} from '../core/names.js';
import {button} from '../ui/buttons.js';
import {icon} from '../ui/icons.js';
import {tone} from '../ui/parts.js';
import {reach} from './part.js';

const size = {width: 212, height: 60};
/** Smaller text cannot be read. Only the user zooms out further. */
const readableZoom = 0.75;

/** @typedef {{members: Relation[], figures: Map<string, Row>, chosen: Relation | null, outcomes: Map<string, string>}} Scene */

/** @param {{x: number, y: number}[]} points */
const curve = points => points.map((to, index) => {
  const from = points[index - 1];
  return from ? `C${(from.x + to.x) / 2} ${from.y} ${(from.x + to.x) / 2} ${to.y} ${to.x} ${to.y}` : `M${to.x} ${to.y}`;
}).join('');

/** @param {Window['dagre']} dagre @param {Relation[]} members */
function layOut(dagre, members) {
  const graph = new dagre.graphlib.Graph();
  graph.setGraph({rankdir: 'LR', nodesep: 14, edgesep: 10, ranksep: 64, marginx: 24, marginy: 24});
  for (const {id} of members) graph.setNode(id, {...size});
  for (const {id, inputs} of members) for (const input of inputs) if (members.includes(input)) graph.setEdge(input.id, id, {});
  dagre.layout(graph);
  return graph;
}

/** @param {Relation} relation @param {Row} row */
function figuresLine(relation, row) {
  if (relation.members) return h('span', '', relation.comment || `such as ${fullName(relation.members[0])}`);
  if (relation.kind === 'view') return h('span', '', 'computed when it is read');
  if (relation.kind === 'alert') return h('span', '', 'fires for each row of its query');
  return [
    h('span', {title: 'Rows that come in'}, h('b', '', rate(relation.kind === 'table' ? row.rows_out : row.rows_in))),
    h('span', {title: 'Records that wait'}, 'lag ', h('b', '', compact(row.lag))),
    row.freshness != null && h('span', {title: 'Freshness'}, h('b', '', seconds(row.freshness)), ' old'),
  ];
}

/**
 * The relations of a box with their states, the worst first.
 * @param {Relation} box @param {Scene['figures']} figures @param {Scene['outcomes']} outcomes
 */
export function statesIn(box, figures, outcomes) {
  const rank = (/** @type {string} */ state) => ['bad', 'warn', 'busy', 'calm', 'good'].indexOf(tone(state));
  return (box.members || [box]).map(relation => ({relation, state: outcomes.get(fullName(relation)) || stateOf(figures.get(relation.id) || {})}))
    .sort((one, other) => rank(one.state) - rank(other.state));
}

/** @param {Window['dagre']} dagre @param {(relation: Relation | null) => void} onChoice */
export function makeCanvas(dagre, onChoice) {
  const [lines, boxes] = [svg('svg', {class: 'edges', 'aria-hidden': true}), h('div')];
  const sheet = h('div', 'sheet', lines, boxes);
  const frame = h('div', 'frame', sheet);
  const port = h('div', {class: 'port', role: 'group', 'aria-label': 'Graph', tabindex: -1, onpointerdown: drag, onkeydown}, frame);
  let [graph, shape, zoom, shownChoice] = [layOut(dagre, []), '', 1, ''];

  /** @param {number} wanted */
  function zoomTo(wanted) {
    const {width, height} = graph.graph();
    zoom = Math.max(0.2, Math.min(1.6, wanted));
    sheet.style.cssText = `width: ${width}px; height: ${height}px; transform: scale(${zoom})`;
    frame.style.cssText = `width: ${width * zoom}px; height: ${height * zoom}px`;
  }
  const fitting = () => Math.min(1, (port.clientWidth - 2) / graph.graph().width, (port.clientHeight - 2) / graph.graph().height);

  /** @param {PointerEvent} event */
  function drag(event) {
    if (event.pointerType !== 'mouse' || event.button !== 0 || (event.target instanceof Element && event.target.closest('.box'))) return;
    if (event.target === port && (event.offsetX >= port.clientWidth || event.offsetY >= port.clientHeight)) return;
    port.setPointerCapture(event.pointerId);
    port.onpointermove = move => port.scrollBy(-move.movementX, -move.movementY);
    port.onlostpointercapture = () => (port.onpointermove = null);
  }

  /**
   * Goes to the nearest box in the arrow's direction.
   * @param {KeyboardEvent} event
   */
  function onkeydown(event) {
    if (event.key === 'Escape') onChoice(null);
    const way = {ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1]}[event.key];
    const from = event.target;
    if (!way || event.altKey || !(from instanceof HTMLButtonElement)) return;
    event.preventDefault();
    const [next] = [...boxes.querySelectorAll('button')].map(box => {
      const [x, y] = [box.offsetLeft - from.offsetLeft, box.offsetTop - from.offsetTop];
      return {box, ahead: x * way[0] + y * way[1], aside: Math.abs(x * way[1] + y * way[0])};
    }).filter(({ahead}) => ahead > 0).sort((one, other) => one.ahead + 2 * one.aside - other.ahead - 2 * other.aside);
    if (next) next.box.focus();
  }

  /** @param {Scene} scene */
  function draw({members, figures, chosen, outcomes}) {
    const next = members.map(({id, inputs}) => id + inputs.map(input => input.id)).join();
    if (next !== shape) {
      [graph, shape] = [layOut(dagre, members), next];
      zoomTo(Math.max(readableZoom, fitting()));
      port.scrollTo(0, graph.node(members[0].id).y * zoom - port.clientHeight / 2);
    }
    const lineage = chosen && new Set([chosen, ...reach(chosen, 'inputs').keys(), ...reach(chosen, 'readers').keys()]);
    /** @param {Relation} relation @returns {boolean} */
    const isHit = relation => relation === chosen || (relation.members || [relation]).some(one => outcomes.has(fullName(one)))
      || (relation.kind === 'view' && relation.inputs.some(isHit));
    const isDim = (/** @type {Relation} */ relation) => (outcomes.size ? !isHit(relation) : lineage !== null && !lineage.has(relation));
    patch(lines, members.flatMap(reader => reader.inputs.filter(input => members.includes(input)).map(input => {
      const [from, to] = [graph.node(input.id), graph.node(reader.id)];
      const between = graph.edge(input.id, reader.id).points.slice(1, -1);
      // A long edge passes between the boxes of the columns that it crosses.
      const passes = between.filter((_, index) => index % 2).flatMap(({x, y}) => [{x: x - size.width / 2, y}, {x: x + size.width / 2, y}]);
      const flows = !outcomes.size && ((input.members || [input]).some(({id}) => (figures.get(id) || {}).rows_out > 0)
        || (input.kind === 'view' && (figures.get(reader.id) || {}).rows_in > 0));
      return svg('path', {
        class: `${flows ? 'flows' : ''} ${isDim(input) || isDim(reader) ? 'dim' : ''}`,
        d: curve([{x: from.x + size.width / 2, y: from.y}, ...passes, {x: to.x - size.width / 2, y: to.y}]),
      });
    })));
    patch(boxes, members.map(relation => {
      const [{x, y}, row] = [graph.node(relation.id), figures.get(relation.id) || {}];
      const states = statesIn(relation, figures, outcomes);
      const [{state}] = states;
      const mark = h('span', `badge ${tone(state)}`, relation.members && `${states.filter(one => one.state === state).length} `, state);
      const hidden = [...relation.inputs, ...relation.readers].filter(other => !members.includes(other)).length;
      return h('button', {
        class: `box ${tone(state)} ${isDim(relation) ? 'dim' : ''} ${relation.members ? 'group' : ''}`,
        'data-key': relation.id, 'data-kind': relation.kind,
        'aria-pressed': relation === chosen, tabindex: relation === (chosen && members.includes(chosen) ? chosen : members[0]) ? 0 : -1,
        style: `left: ${x - size.width / 2}px; top: ${y - size.height / 2}px; width: ${size.width}px; height: ${size.height}px`,
        title: `${fullName(relation)}: ${relation.kind}, ${state}`, onclick: () => onChoice(relation === chosen ? null : relation),
      }, h('span', 'title', icon(relation.kind), h('strong', '', fullName(relation)), tone(state) === 'good' ? h('i', 'dot') : mark),
      h('span', 'figures', figuresLine(relation, row)), hidden > 0 && h('span', {class: 'more', title: 'Neighbours in other parts'}, `+${hidden}`));
    }));
    const pressed = boxes.querySelector('[aria-pressed=true]');
    if (pressed && chosen && chosen.id !== shownChoice) pressed.scrollIntoView({block: 'nearest', inline: 'nearest'});
    shownChoice = chosen ? chosen.id : '';
  }

  const tools = h('div', 'zoom', button('Zoom in', () => zoomTo(zoom * 1.25), {icon: 'plus', style: 'quiet bare'}),
    button('Zoom out', () => zoomTo(zoom / 1.25), {icon: 'minus', style: 'quiet bare'}),
    button('Show all', () => zoomTo(fitting()), {icon: 'fit', style: 'quiet bare'}));
  return {element: h('div', 'canvas', port, tools), draw};
}
