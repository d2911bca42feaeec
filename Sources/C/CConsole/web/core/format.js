// Numbers and times as people read them. What is unknown is a dash.

const whole = new Intl.NumberFormat('en-US', {maximumFractionDigits: 0});
const short = new Intl.NumberFormat('en-US', {notation: 'compact', maximumSignificantDigits: 3});

/** @param {(value: number) => string} write @returns {(value: number | null | undefined) => string} */
const known = write => value => (value == null ? '–' : write(value));

export const count = known(value => whole.format(value));
export const compact = known(value => short.format(value));
export const rate = known(value => `${short.format(value < 10 ? Math.round(value * 10) / 10 : value)}/s`);
export const percent = known(share => `${Math.round(share * 100)}%`);

export const bytes = known(value => {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(Math.abs(value), 1)) / 10));
  const size = value / 1024 ** power;
  return `${size.toFixed(power > 0 && size < 10 ? 1 : 0)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
});

export const seconds = known(value => {
  if (value < 1) return `${Math.round(value * 1000)} ms`;
  /** @type {[number, string]} */
  const [size, unit] = value < 90 ? [value, 's'] : value < 5400 ? [value / 60, 'min'] : value < 172800 ? [value / 3600, 'h']
    : [value / 86400, 'days'];
  return `${Number(size.toFixed(size < 10 ? 1 : 0))} ${unit}`;
});

/** @param {number} number @param {string} thing */
export const plural = (number, thing) => `${count(number)} ${thing}${number === 1 ? '' : 's'}`;

/**
 * A `timestamptz` as the node writes it.
 * @param {string} text
 */
export const date = text => new Date(text.replace(' ', 'T').replace(/([+-]\d\d)$/, '$1:00'));

/**
 * The time in the user's zone.
 * @param {string | null} text
 */
export function time(text) {
  if (!text) return '–';
  const moment = date(text);
  const day = moment.toDateString() === new Date().toDateString() ? '' : moment.toLocaleDateString('sv') + ' ';
  return day + moment.toLocaleTimeString('en-GB');
}

/**
 * An `interval` as the node writes it.
 * @param {string | null} text
 */
export function interval(text) {
  const parts = /^(?:(\d+) days? ?)?(?:(\d+):(\d+):([\d.]+))?$/.exec(text || '-');
  if (!parts) return text || '–';
  return seconds([86400, 3600, 60, 1].reduce((sum, unit, index) => sum + unit * Number(parts[index + 1] || 0), 0));
}

/** @param {string} text */
export const capital = text => text.charAt(0).toUpperCase() + text.slice(1);
