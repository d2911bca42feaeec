// The icons, each one path on a grid of 24.

import {svg} from '../core/dom.js';

const circle = 'M3 12a9 9 0 1 0 18 0a9 9 0 1 0-18 0';

/** @type {Record<string, string>} */
const paths = {
  pipeline: 'M3 9h6v6H3zM15 3h6v6h-6zM15 15h6v6h-6zM9 12h3M15 6h-3v12h3',
  table: 'M4 6c0-4 16-4 16 0s-16 4-16 0v12c0 4 16 4 16 0V6M4 12c0 4 16 4 16 0',
  'materialized view': 'M12 3l9 5-9 5-9-5zM3 12l9 5 9-5M3 16l9 5 9-5',
  view: 'M2 12c5-9 15-9 20 0c-5 9-15 9-20 0M9 12a3 3 0 1 0 6 0a3 3 0 1 0-6 0',
  sink: 'M10 4H4v16h6M9 12h12M16 7l5 5-5 5',
  list: 'M3 5h18v14H3zM3 10h18M9 10v9',
  sql: 'M4 6l6 6-6 6M13 18h7',
  code: 'M8 7l-5 5 5 5M16 7l5 5-5 5',
  plus: 'M12 5v14M5 12h14',
  minus: 'M5 12h14',
  release: 'M3 4h9l9 9-8 8-10-9zM8 9h.01',
  expectation: 'M12 3l8 3v6c0 5-4 8-8 9c-4-1-8-4-8-9V6zM9 12l2 2 4-4',
  alert: 'M4 17h16l-2-3v-4a6 6 0 0 0-12 0v4zM10 21h4',
  letter: 'M3 5h18v14H3zM3 7l9 6 9-6',
  plug: 'M9 3v5M15 3v5M6 8h12v4a6 6 0 0 1-12 0zM12 18v3',
  node: 'M3 4h18v7H3zM3 13h18v7H3zM7 7.5h.01M7 16.5h.01',
  archive: 'M3 4h18v5H3zM5 9v11h14V9M10 13h4',
  search: 'M4 11a7 7 0 1 0 14 0a7 7 0 1 0-14 0M16 16l5 5',
  theme: 'M20 14a8.5 8.5 0 1 1-10-10a7 7 0 0 0 10 10',
  keys: 'M2 6h20v12H2zM6 10h.01M10 10h.01M14 10h.01M18 10h.01M8 14h8',
  user: 'M8 8a4 4 0 1 0 8 0a4 4 0 1 0-8 0M4 21c0-8 16-8 16 0',
  menu: 'M4 6h16M4 12h16M4 18h16',
  close: 'M6 6l12 12M18 6L6 18',
  left: 'M15 6l-6 6 6 6',
  right: 'M9 6l6 6-6 6',
  fit: 'M4 9V4h5M20 9V4h-5M4 15v5h5M20 15v5h-5',
  run: 'M7 4l13 8-13 8z',
  stop: `${circle}M10 9v6M14 9v6`,
  check: `${circle}M8 12l3 3 5-6`,
  warning: 'M12 3l10 18H2zM12 10v4M12 17.5h.01',
  lock: 'M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4',
  upload: 'M4 15v5h16v-5M12 15V4M7 9l5-5 5 5',
  download: 'M4 15v5h16v-5M12 4v11M7 10l5 5 5-5',
  chart: 'M4 4v16h16M8 15l4-5 3 3 5-6',
};

/** @param {string} name */
export const icon = name => svg('svg', {class: 'icon', viewBox: '0 0 24 24', 'aria-hidden': true}, svg('path', {d: paths[name] || paths.view}));
