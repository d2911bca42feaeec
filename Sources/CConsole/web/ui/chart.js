// A chart of lines or bars, in the colours of the theme.

import {h} from '../core/dom.js';
import {bytes, compact, count} from '../core/format.js';
import {loadCharts} from '../core/libraries.js';
import {theme} from '../core/theme.js';

/** @typedef {{kind: string, labels: string[], series: {name: string, values: (number | null)[]}[]}} Plot */

/** @param {string} name */
const token = name => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();

/** @param {Plot} plot */
function data({kind, labels, series}) {
  return {labels, datasets: series.map(({name, values}, index) => {
    const colour = token(`series-${index % 6}`);
    return kind === 'bar' ? {label: name, data: values, backgroundColor: colour, borderRadius: 3, maxBarThickness: 56} : {
      label: name, data: values, borderColor: colour, backgroundColor: `${colour}1f`, pointBackgroundColor: colour, borderWidth: 2,
      fill: series.length === 1, pointRadius: labels.length < 3 ? 3 : 0, cubicInterpolationMode: 'monotone',
    };
  })};
}

/** @param {Plot} plot @param {(value: number) => string} write */
function options(plot, write) {
  const text = {color: token('muted'), font: {family: token('sans'), size: 11}};
  // Sizes are round in steps of a power of two.
  const stepSize = write === bytes ? 2 ** Math.ceil(Math.log2(Math.max(5, ...plot.series[0].values.map(Number)) / 5)) : undefined;
  return {
    animation: false, maintainAspectRatio: false, interaction: {mode: 'index', intersect: false},
    plugins: {
      legend: {display: plot.series.length > 1, position: 'bottom', labels: {...text, boxWidth: 10, boxHeight: 10}},
      tooltip: {padding: 10, boxPadding: 4, callbacks: write === compact ? {} : {label: (/** @type {Row} */ item) => write(item.raw)}},
    },
    scales: {
      x: {grid: {display: false, borderColor: token('line')},
        ticks: {...text, maxRotation: plot.kind === 'bar' ? 45 : 0, autoSkipPadding: plot.kind === 'bar' ? 4 : 32}},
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
    if (chart && shown && !isAnew && shown.kind === plot.kind && shown.series.length === plot.series.length && write !== bytes) {
      chart.data = data(plot);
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
