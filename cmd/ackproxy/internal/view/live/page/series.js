// The timeline of a group: its chart, and the table of "ackproxy report", with a bar behind each number.
import { $, clock, fill, number, repeat } from './dom.js';
import { showChart } from './chart.js';
import { short } from './names.js';
import { say } from './prose.js';

/** @typedef {{ title: string, label?: string, values: (number | null)[] }} Row */
/** @typedef {import('./chart.js').Series & { group: string, rows?: Row[], context?: string[] }} Series */



const compact = new Intl.NumberFormat('en', { notation: 'compact' });

/**
 * Shows a row. The bars of a section have one scale.
 * @param {HTMLElement} node
 * @param {Row} row
 * @param {Row[]} section
 * @returns {void}
 */
function showRow(node, row, section) {
  const top = Math.max(1, ...section.flatMap(one => one.values.map(n => n ?? 0)));
  node.classList.toggle('first', row === section[0]);
  fill(node, { name: row === section[0] ? row.title : '', label: short(row.label ?? '', 20) });
  node.title = row.label ?? '';
  repeat(node.lastElementChild, 't-series-cell', row.values, (/** @type {HTMLElement} */ cell, /** @type {number | null} */ n) => {
    cell.textContent = n === null ? '' : n < 100_000 ? number(n) : compact.format(n);
    cell.style.backgroundSize = `100% ${100 * (n ?? 0) / top}%`;
  });
}

/**
 * Shows the timeline.
 * @param {Series} series
 * @returns {void}
 */
export function showSeries(series) {
  const { columns = [], step_ms = 0, rows = [], context = [] } = series;
  const table = /** @type {HTMLElement} */ ($('series-table'));
  const showsLatest = table.scrollLeft + table.clientWidth >= table.scrollWidth - 1;
  $('series-details')?.toggleAttribute('hidden', !rows.length);
  $('series-empty')?.toggleAttribute('hidden', rows.length > 0);
  $('series')?.classList.toggle('empty', !rows.length);
  fill($('series-head'), { title: `Records per ${step_ms / 1000}\u00a0s` });
  showChart(rows.length ? series : {});
  say($('series-context'), context.join(' '));
  repeat($('series-columns'), 't-series-column', columns, (/** @type {HTMLElement} */ node, /** @type {string} */ at) => {
    const time = clock(Date.parse(at));
    node.textContent = time.endsWith(':00') ? time.slice(0, -3) : time.slice(-3);
  });
  repeat($('series-rows'), 't-series', rows, (/** @type {HTMLElement} */ node, /** @type {Row} */ row) => {
    showRow(node, row, rows.filter(other => other.title === row.title));
  });
  if (showsLatest) table.scrollLeft = table.scrollWidth;   // unless the user has scrolled back
}
