// A chart of lines or bars, in the colours of the theme.

import {h} from '../core/dom.js';
import {bytes, compact, count} from '../core/format.js';
import {loadCharts} from '../core/libraries.js';
import {theme} from '../core/theme.js';
import {ticks} from '../core/times.js';

/**
 * With `times`, which ascend, the labels have their places on an axis of time.
 * @typedef {{kind: string, labels: string[], times?: number[], hasGroups?: boolean, series: {name: string, values: (number | null)[]}[]}} Plot
 */

/** @param {string} name */
const token = name => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();

/** @param {Plot} plot */
function data({kind, labels, times, hasGroups, series}) {
  return {labels: times ? [] : labels, datasets: series.map(({name, values}, index) => {
    const [colour, isSecond] = [token(`series-${index % 6}`), index >= 6];
    const common = {label: name, data: times ? values.map((y, place) => ({x: times[place], y})) : values};
    return kind === 'bar' ? {...common, backgroundColor: isSecond ? `${colour}70` : colour, borderRadius: 3, maxBarThickness: 56} : {
      ...common, borderColor: colour, backgroundColor: `${colour}1f`, pointBackgroundColor: colour, borderWidth: 2,
      borderDash: isSecond ? [4, 3] : [], fill: series.length === 1, spanGaps: hasGroups === true, clip: 4,
      pointRadius: values.filter(value => value !== null).length < 30 ? 2 : 0, cubicInterpolationMode: 'monotone',
    };
  })};
}

/** @param {number[]} times @param {string} kind @param {object} text */
function timeAxis(times, kind, text) {
  const [first, last] = [times[0], times[times.length - 1]];
  const gaps = times.slice(1).map((time, place) => time - times[place]).filter(Boolean);
  const margin = !gaps.length ? 60000 : kind === 'bar' ? Math.min(...gaps) / 2 : 0;
  let marks = new Map();
  return {
    type: 'linear', min: first - margin, max: last + margin, offset: false,
    afterBuildTicks(/** @type {Row} */ axis) {
      marks = ticks(axis.min, axis.max, Math.max(3, axis.chart.width / 100));
      axis.ticks = [...marks.keys()].map(value => ({value}));
    },
    ticks: {...text, maxRotation: 0, autoSkip: false, callback: (/** @type {number} */ value) => marks.get(value)},
  };
}

/** @param {Plot} plot @param {(value: number) => string} write */
function options(plot, write) {
  const text = {color: token('muted'), font: {family: token('sans'), size: 11}};
  // Sizes are round in steps of a power of two.
  const stepSize = write === bytes ? 2 ** Math.ceil(Math.log2(Math.max(5, ...plot.series[0].values.map(Number)) / 5)) : undefined;
  return {
    animation: false, maintainAspectRatio: false, interaction: {mode: 'index', intersect: false},
    plugins: {
      legend: {display: plot.series.length > 1 || plot.hasGroups === true, position: 'bottom', labels: {...text, boxWidth: 10, boxHeight: 10}},
      tooltip: {padding: 10, boxPadding: 4, callbacks: {
        title: (/** @type {Row[]} */ [item]) => item && plot.labels[item.dataIndex],
        ...(write !== compact && {label: (/** @type {Row} */ item) => write(item.parsed.y)}),
      }},
    },
    scales: {
      x: {grid: {display: false, borderColor: token('line')},
        ticks: {...text, maxRotation: plot.kind === 'bar' ? 45 : 0, autoSkipPadding: plot.kind === 'bar' ? 4 : 32},
        ...(plot.times && timeAxis(plot.times, plot.kind, text))},
      y: {beginAtZero: true, grid: {color: token('line'), drawBorder: false, drawTicks: false},
        ticks: {...text, padding: 8, maxTicksLimit: 6, stepSize, precision: write === count ? 0 : undefined, callback: write}},
    },
  };
}

/** @param {AbortSignal} signal @param {(value: number) => string} write how values are written */
export function makeChart(signal, write = compact) {
  const canvas = h('canvas', {role: 'img'});
  /** @type {ChartInstance | null} */
  let chart = null;
  /** @type {Plot | null} */
  let shown = null;

  /** @param {Plot} plot */
  async function draw(plot, isAnew = false) {
    const Chart = await loadCharts();
    if (signal.aborted) return;
    const form = (/** @type {Plot} */ {kind, times, series}) => JSON.stringify([kind, !times, series.map(({name}) => name)]);
    if (chart && shown && !isAnew && form(shown) === form(plot)) {
      // The series stay the same objects, so those that the user has hidden stay hidden.
      const next = data(plot);
      chart.data.labels = next.labels;
      chart.data.datasets.forEach((series, index) => Object.assign(series, next.datasets[index]));
      chart.options = options(plot, write);
      chart.update();
    } else {
      if (chart) chart.destroy();
      chart = new Chart(canvas, {type: plot.kind, data: data(plot), options: options(plot, write)});
    }
    shown = plot;
    const said = plot.series.map(({name, values}) =>
      `${name}: ${values.map((value, index) => `${plot.labels[index]} ${value == null ? 'unknown' : write(value)}`).slice(-12).join(', ')}`);
    canvas.setAttribute('aria-label', `A ${plot.kind} chart. ${said.join('. ')}`);
  }
  theme.addEventListener('change', () => shown && draw(shown, true), {signal});
  signal.addEventListener('abort', () => chart && chart.destroy());
  return {element: h('div', 'chart', canvas), draw};
}
