// The chart of a group: what its members did, the lag beside that, and the periods of its rules. Its values are the timeline's.
import { $, clock, h, number } from './dom.js';
import { short } from './names.js';

/**
 * @typedef {(number | null)[]} Values
 * @typedef {{ label: string, from: number, to?: number, limit?: boolean, pause?: boolean }} Band
 * @typedef {{ at: number, lag: number }} LagSample
 * @typedef {{ accepted?: Values, released?: Values, rejected?: Values, expired?: Values, waiting?: Values,
 *   lag_now?: Values, lag_at?: number, lag_lines?: LagSample[][], bands?: Band[] }} Sums
 * @typedef {{ columns?: string[], step_ms?: number, until?: string, chart?: Sums }} Series
 * @typedef {Sums & { starts: number[], step: number, until: number }} Data
 * @typedef {{ x: (ms: number) => number, y: (n: number) => number, right: number, top: number, bottom: number, rem: number }} Frame
 */

const OUTCOMES = /** @type {const} */ (['accepted', 'released', 'rejected', 'expired']);
/** Where the bar of each outcome begins in its column, and how wide it is. */
const BARS = { accepted: [0.04, 0.92], released: [0.08, 0.28], rejected: [0.38, 0.24], expired: [0.64, 0.28] };
const FEWEST_COLUMNS = 6, MOST_LANES = 4;
/** The font size of labels, in rem, as in the style sheet. */
const LABEL_SIZE = 0.82;

/** @type {Data | undefined} */
let data;
/** @type {number | undefined} The start of the column that the user points at. */
let pointed;
let drawn = '';

/**
 * Creates an element of a picture.
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @param {string} [text]
 * @returns {SVGElement}
 */
function shape(tag, attributes, text = '') {
  const node = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, String(value));
  node.textContent = text;
  return node;
}

/**
 * Returns round values from 0 to at least a maximum.
 * @param {number} most
 * @returns {number[]}
 */
function ticks(most) {
  const unit = 10 ** Math.floor(Math.log10(Math.max(most / 4, 1)));
  const step = unit * ([1, 2, 5].find(factor => 4 * factor * unit >= most) ?? 10);
  return Array.from({ length: Math.max(1, Math.ceil(most / step)) + 1 }, (_, i) => i * step);
}

const compact = new Intl.NumberFormat('en', { notation: 'compact' });

/**
 * Empties a picture, and draws its axes and the shades of its limits.
 * @param {Element} svg
 * @param {Data} of
 * @param {number} most the largest value
 * @param {number} lanes for the labels of bands
 * @returns {Frame}
 */
function drawFrame(svg, { starts, step, until, bands = [] }, most, lanes) {
  const rem = parseFloat(getComputedStyle(document.documentElement).fontSize), { width, height } = svg.getBoundingClientRect();
  const left = 3 * rem, right = Math.max(width - 2.2 * rem, left + 8 * rem), top = (0.6 + 1.5 * lanes) * rem, bottom = height - 1.6 * rem;
  const columns = Math.max(starts.length, FEWEST_COLUMNS), values = ticks(most);
  const x = (/** @type {number} */ ms) => left + Math.max(0, ms - starts[0]) / (columns * step) * (right - left);
  const y = (/** @type {number} */ n) => bottom - n / values[values.length - 1] * (bottom - top);
  svg.replaceChildren();
  for (const { from, to = until, pause } of bands.filter(band => band.limit)) {
    svg.append(shape('rect', { class: pause ? 'period pause' : 'period', x: x(from), y: top, width: Math.max(x(to) - x(from), 0), height: bottom - top }));
    svg.append(shape('line', { class: 'edge', x1: x(from), x2: x(from), y1: top - 0.3 * rem, y2: bottom }));
  }
  for (const n of values) {
    svg.append(shape('line', { class: n ? 'grid' : 'axis', x1: left, x2: right, y1: y(n), y2: y(n) }));
    svg.append(shape('text', { class: 'value', x: left - 0.4 * rem, y: y(n) + 0.3 * rem }, n < 10_000 ? number(n) : compact.format(n)));
  }
  const every = Math.ceil(5 * rem / (x(starts[0] + step) - left));
  for (let at = starts[0]; at <= starts[0] + columns * step; at += step) {
    svg.append(shape('line', { class: 'axis', x1: x(at), x2: x(at), y1: bottom, y2: bottom + 0.3 * rem }));
    if (Math.round(at / step) % every === 0) svg.append(shape('text', { class: 'time', x: x(at), y: bottom + 1.3 * rem }, step % 60_000 ? clock(at) : clock(at).slice(0, -3)));
  }
  return { x, y, right, top, bottom, rem };
}

/**
 * Returns the bands by lane, the most important last. Those with one label share a lane, and so do all that have no room.
 * @param {Band[]} bands
 * @returns {Band[][]}
 */
function lanesOf(bands) {
  const lanes = [...new Set(bands.map(band => band.label))].map(label => bands.filter(band => band.label === label));
  if (lanes.length <= MOST_LANES) return lanes.toReversed();
  const others = lanes.slice(MOST_LANES - 1), label = `${others.length} more rules: point at a column to see them`;
  return [others.flat().map(({ from, to }) => ({ label, from, to })), ...lanes.slice(0, MOST_LANES - 1).toReversed()];
}

/**
 * Moves a label into its band, or beside it if the band is too short. The label covers no other band of its lane. If
 * there is no such place, it shortens the label.
 * @param {SVGTextElement} text
 * @param {number[]} band the left and right edges of the label's own band
 * @param {number[][]} others the left and right edges of the lane's other bands
 * @param {number} width of the lane
 * @param {number} padding
 * @returns {void}
 */
function placeLabel(text, [start, end], others, width, padding) {
  const characters = [...text.textContent ?? ''];
  const obstacles = others.filter(([left, right]) => start < left || right < start); // the rest merge with the label's band
  while (characters.length) {
    const length = text.getComputedTextLength() + 2 * padding;
    const besideOthers = obstacles.flatMap(([left, right]) => [left - length, right]);
    besideOthers.sort((a, b) => Math.abs(a - start) - Math.abs(b - start));
    const isFree = (/** @type {number} */ at) => obstacles.every(([left, right]) => at <= left - length || right <= at);
    const inside = start + length <= end ? [start] : [];
    const places = [...inside, start - length, end, ...besideOthers, start, 0];
    const place = places.find(at => at >= 0 && at + length <= width && isFree(at));
    if (place !== undefined) {
      text.setAttribute('x', String(place + padding));
      return;
    }

    characters.pop();
    text.textContent = `${characters.join('')}\u2026`;
  }
}

/**
 * Draws a strip for each band, and a label for each lane.
 * @param {Element} svg
 * @param {Frame} frame
 * @param {Band[][]} lanes
 * @param {number} until
 * @returns {void}
 */
function drawBands(svg, { x, right, rem }, lanes, until) {
  lanes.forEach((bands, lane) => {
    const y = (0.2 + 1.5 * lane) * rem, [{ label, from, limit }] = bands, kind = limit ? ' limit' : '';
    for (const band of bands) {
      const width = Math.max(x(Math.min(band.to ?? until, until)) - x(band.from), 2);
      svg.append(shape('rect', { class: 'band' + kind, x: x(band.from), y, width, height: 1.3 * rem, rx: 2 }));
    }
    const began = bands.length > 1 ? `, last at ${clock(Math.max(...bands.map(band => band.from)))}` : ` at ${clock(from)}`;
    const words = short(label, Math.floor(right / (LABEL_SIZE * rem)) - (limit ? 8 : 1)) + (limit ? began : '');
    const text = /** @type {SVGTextElement} */ (shape('text', { class: 'label' + kind, x: x(from) + 0.4 * rem, y: y + 0.95 * rem }, words));
    svg.append(text);
    const [own, ...others] = bands.map(band => [x(band.from), x(Math.min(band.to ?? until, until))]);
    placeLabel(text, own, others, right + rem, 0.4 * rem);
  });
}

/**
 * Draws a bar for each outcome and column. That of the Accepts is as wide as its column, because they can be from any time in it,
 * and the failures stand in front. Those of a column that is still filling are pale.
 * @param {Element} svg
 * @param {Frame} frame
 * @param {Data} of
 * @returns {void}
 */
function drawBars(svg, { x, y, bottom }, of) {
  of.starts.forEach((start, column) => {
    const room = x(Math.min(start + of.step, of.until)) - x(start), state = start + of.step > of.until ? ' filling' : '';
    for (const name of OUTCOMES) {
      const n = of[name]?.[column] ?? 0, height = n && Math.max(bottom - y(n), 1.5), [left, width] = BARS[name];
      svg.append(shape('rect', { class: name + state, x: x(start) + left * room, y: bottom - height, width: Math.max(width * room, 1), height }));
    }
  });
}

/**
 * Returns the lower bound of the lag for the columns in which the brokers have not told the lag. It returns nothing if
 * the bound has found nothing of what the brokers count.
 * @param {Data} of
 * @returns {Values}
 */
function waitingWithoutLag({ starts, step, waiting = [], lag_now = [], lag_lines = [] }) {
  const hasLag = (/** @type {number} */ start) =>
    lag_lines.some(line => line[0].at < start + step && start <= line[line.length - 1].at);
  if (lag_now.at(-1) && !largest(waiting)) return [];
  return waiting.map((n, column) => hasLag(starts[column]) || lag_now[column] != null ? null : n);
}

/**
 * Draws the brokers' lag as a line that ends in a ring. Where they were not asked, a dashed line through the ends of
 * the columns shows a lower bound.
 * @param {Element} svg
 * @param {Frame} frame
 * @param {Data} of
 * @returns {void}
 */
function drawLag(svg, { x, y, top, bottom, right }, of) {
  const { starts, step, until, lag_now = [], lag_at = until, lag_lines = [] } = of;
  const waiting = waitingWithoutLag(of), now = lag_now.at(-1) ?? null;
  let path = '';
  waiting.forEach((n, column) => {
    if (n === null) return;
    const cx = x(Math.min(starts[column] + step, until));
    path += `${column && waiting[column - 1] !== null ? 'L' : 'M'}${cx},${y(n)}`;
    svg.append(shape('circle', { class: 'waiting', cx, cy: y(n), r: 2 }));
  });
  if (path) svg.append(shape('path', { class: 'waiting', d: path }));

  for (const line of lag_lines) {
    const points = line.map(({ at, lag }) => `${x(Math.min(at, until))},${y(lag)}`);
    svg.append(shape('path', { class: 'lag', d: `M${points[0]}L${points.join('L')}` })); // one point makes a dot
  }
  if (now !== null) {
    svg.append(shape('circle', { class: 'lag-now', cx: x(Math.min(lag_at, until)), cy: y(now), r: 4.5 }));
  }
  if (!path && !lag_lines.length && now === null) {
    svg.append(shape('text', { class: 'time', x: (x(0) + right) / 2, y: (top + bottom) / 2 }, 'The lag is not known'));
  }
}

/**
 * Covers each column with an area that can be pointed at.
 * @param {Element} svg
 * @param {Frame} frame
 * @param {Data} of
 * @returns {void}
 */
function drawTargets(svg, { x, top, bottom }, { starts, step }) {
  for (const start of starts) {
    svg.append(shape('rect', { class: 'column', 'data-start': start, x: x(start), y: top, width: x(start + step) - x(start), height: bottom - top }));
  }
}

/** @type {(...lists: (Values | undefined)[]) => number} */
const largest = (...lists) => Math.max(0, ...lists.flat().map(n => n ?? 0));

/** @type {() => boolean} The brokers alone do not know what members did. */
const showsOutcomes = () => !document.body.classList.contains('no-log');

/** @returns {void} */
function draw() {
  const work = /** @type {Element} */ ($('work-chart')), lag = /** @type {Element} */ ($('lag-chart')), of = data;
  const version = JSON.stringify([of, work.clientWidth, lag.clientWidth, lag.clientHeight]);
  if (!of || version === drawn) return;
  drawn = version;
  const bands = (of.bands ?? []).filter(band => (band.to ?? of.until) > of.starts[0]), lanes = lanesOf(bands);
  if (showsOutcomes()) {
    const frame = drawFrame(work, { ...of, bands }, largest(...OUTCOMES.map(name => of[name])), lanes.length);
    drawBands(work, frame, lanes, of.until);
    drawBars(work, frame, of);
    drawTargets(work, frame, of);
  }
  const sampled = (of.lag_lines ?? []).flat().map(sample => sample.lag);
  const beside = drawFrame(lag, { ...of, bands }, largest(of.waiting, of.lag_now, sampled), lanes.length);
  drawLag(lag, beside, of);
  drawTargets(lag, beside, of);
  showValues();
}

/**
 * Returns the values and the rules of a column.
 * @param {Data} of
 * @param {number} column
 * @returns {HTMLElement[]}
 */
function describe(of, column) {
  const start = of.starts[column], end = Math.min(start + of.step, of.until);
  const row = (/** @type {string} */ name, /** @type {number | null | undefined} */ n) => n == null ? [] : [h('p', h('span', name), ' ', h('b', number(n)))];
  return [
    h('p.quiet', `${clock(start)} to ${clock(end)}`),
    ...(showsOutcomes() ? OUTCOMES : []).flatMap(name => row(name === 'expired' ? 'lock expired' : name, of[name]?.[column] ?? 0)),
    ...row('lag (estimated minimum)', of.waiting?.[column]),
    ...row('lag', of.lag_lines?.flat().findLast(({ at }) => start <= at && at < start + of.step)?.lag),
    ...row('lag now', of.lag_now?.[column]),
    ...(of.bands ?? []).filter(band => band.from < end && (band.to ?? end) > start).map(band => h('p.quiet', short(band.label, 24))),
  ];
}

/** @returns {void} */
function showValues() {
  const box = /** @type {HTMLElement} */ ($('chart-values')), charts = /** @type {HTMLElement} */ ($('charts'));
  const column = data?.starts.indexOf(pointed ?? NaN) ?? -1, areas = [...charts.querySelectorAll(`[data-start="${pointed}"]`)];
  for (const area of charts.querySelectorAll('.column')) area.classList.toggle('pointed', areas.includes(area));
  box.hidden = column < 0;
  if (!data || column < 0) return;
  box.replaceChildren(...describe(data, column));
  const beside = (areas.find(area => area.closest('svg')?.matches(':hover')) ?? areas[0]).getBoundingClientRect(), all = charts.getBoundingClientRect();
  const fitsRight = beside.right + box.offsetWidth < all.right;
  box.style.left = `${Math.max(0, (fitsRight ? beside.right + 4 : beside.left - box.offsetWidth - 4) - all.left)}px`;
  box.style.top = `${beside.top - all.top}px`;
}

/**
 * @param {number | undefined} start
 * @returns {void}
 */
function point(start) {
  pointed = start;
  showValues();
}

/**
 * Shows the chart of a timeline.
 * @param {Series} series
 * @returns {void}
 */
export function showChart({ columns = [], step_ms = 0, until = '', chart }) {
  data = chart && columns.length ? { ...chart, starts: columns.map(Date.parse), step: step_ms, until: Date.parse(until) } : undefined;
  $('charts')?.toggleAttribute('hidden', !data);
  draw();
}

$('charts')?.addEventListener('pointermove', event => point(Number(/** @type {Element} */ (event.target).getAttribute('data-start')) || undefined));
$('charts')?.addEventListener('pointerleave', () => point(undefined));
$('charts')?.addEventListener('blur', () => point(undefined));
$('charts')?.addEventListener('keydown', event => {
  const by = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
  if (!by || !data) return;
  event.preventDefault();
  const from = data.starts.indexOf(pointed ?? NaN), last = data.starts.length - 1;
  point(data.starts[from < 0 ? last : Math.min(Math.max(from + by, 0), last)]);
});
addEventListener('resize', draw);
