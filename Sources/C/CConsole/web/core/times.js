// An axis of time. Its values are what a clock shows, in milliseconds as if that were UTC.

const [minute, hour, day] = [60000, 3600000, 86400000];
const steps = [1, 10, 100, 1000, 5000, 15000, minute, 5 * minute, 15 * minute, hour, 3 * hour, 6 * hour, day, 2 * day, 7 * day, 14 * day];

/**
 * A date or a timestamp as the node writes it. NaN for any other text.
 * @param {string} text
 */
export function timeOf(text) {
  const parts = /^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d(?::[\d.]+)?)(?:Z|[+-][\d:]+)?)?$/.exec(text);
  return parts ? Date.parse(`${parts[1]}T${parts[2] || '00:00'}Z`) : NaN;
}

/** @param {Date} moment */
export const localTime = moment => moment.getTime() - moment.getTimezoneOffset() * minute;

/**
 * Round times in a range, each with as much text as it needs.
 * @param {number} from @param {number} to @param {number} most @returns {Map<number, string[]>}
 */
export function ticks(from, to, most) {
  const step = steps.find(size => (to - from) / size <= most);
  const times = [];
  if (step) {
    for (let time = Math.ceil(from / step) * step; time <= to; time += step) times.push(time);
  } else {
    const months = [1, 2, 3, 6, 12, 24, 60, 120, 600, 1200].find(size => (to - from) / (size * 30 * day) <= most) || 12000;
    const moment = new Date(0);
    for (moment.setUTCFullYear(new Date(from).getUTCFullYear()); moment.getTime() <= to; moment.setUTCMonth(moment.getUTCMonth() + months)) {
      if (moment.getTime() >= from) times.push(moment.getTime());
    }
  }
  let before = '';
  return new Map(times.map(time => {
    const [date, clock] = new Date(time).toISOString().split('T');
    const isNewDay = date !== before;
    before = date;
    if (!step || step >= day) return [time, [step ? date : date.slice(0, 7)]];
    return [time, [clock.slice(0, step < 1000 ? 12 : step < minute ? 8 : 5), ...(isNewDay ? [date] : [])]];
  }));
}
