// The small chart of when the dead letters of a cause have arrived.
import { plural } from './shared/dom.js';

const HEIGHT = 24;
const COLUMN_WIDTH = 4;
// One dead letter beside thousands must still be seen.
const MIN_COLUMN_HEIGHT = 2;

/**
 * @param {string} tag
 * @param {Record<string, string>} attributes
 * @returns {SVGElement}
 */
function svg(tag, attributes) {
  const element = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return element;
}

/**
 * @param {number[]} arrivals the oldest step first
 * @param {string} period the time that they cover, in words
 * @returns {SVGElement}
 */
export function arrivalsChart(arrivals, period) {
  const highest = Math.max(...arrivals);
  const columns = arrivals.map((count, step) => {
    if (count === 0) return '';
    const height = Math.max(MIN_COLUMN_HEIGHT, Math.round(HEIGHT * count / highest));
    return `M${step * COLUMN_WIDTH} ${HEIGHT}v-${height}h${COLUMN_WIDTH - 1}v${height}z`;
  });

  const total = arrivals.reduce((sum, count) => sum + count, 0);
  const chart = svg('svg', {
    'class': 'arrivals',
    'viewBox': `0 0 ${arrivals.length * COLUMN_WIDTH} ${HEIGHT}`,
    'preserveAspectRatio': 'none',
    'role': 'img',
    'aria-label': `${plural(total, 'arrival')} in the last ${period}`,
  });
  chart.append(svg('path', { d: columns.join('') }));
  return chart;
}
