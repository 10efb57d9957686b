// Draws the windows of share partitions. Settled records are flat. Held records are tall, and fill up as their lock runs.
import { lasting, seconds } from './dom.js';
import { short } from './names.js';

const LETTERS = 'abcdefghijkmnopqrstuvwxyz';               // 25 letters and 6 colours give 150 different members
export const letter = member => LETTERS[member % 25];
const ink = {};

/** States in the order of the legend. Temporary states come last. */
export const KEYS = {
  accepted: 'accepted', dead_lettered: 'dead letter', rejected: 'rejected', archived: 'archived', no_record: 'no record',
  unknown: 'unknown', released: 'released', lapsed: 'not acknowledged',
};

/** Reads colours and the text size from the style sheet: at the start, and when the colour scheme or the page size changes. */
export function colours() {
  const style = getComputedStyle(document.documentElement), get = name => style.getPropertyValue(name).trim();
  for (const name of ['ink', 'soft', 'done', 'bad', 'again', 'on-member']) ink[name] = get('--' + name);
  ink.members = [0, 1, 2, 3, 4, 5].map(n => get('--member-' + n));
  ink.font = style.fontFamily;
  ink.unit = parseFloat(style.fontSize);
}

const sizes = new ResizeObserver(entries => { for (const { target, contentRect: { width, height } } of entries) if (width) target.box = [width, height]; });

/** Clears a canvas, and returns its context and its size in CSS pixels. An observer provides the size, because reading it would force a layout. */
function clear(canvas) {
  if (!canvas.box) { canvas.box = [canvas.clientWidth, canvas.clientHeight]; sizes.observe(canvas); }
  const [width, height] = canvas.box, scale = devicePixelRatio, g = canvas.getContext('2d');
  const [w, h] = [width, height].map(n => Math.round(n * scale));
  if (canvas.width !== w || canvas.height !== h) Object.assign(canvas, { width: w, height: h });
  g.setTransform(scale, 0, 0, scale, 0, 0);
  g.clearRect(0, 0, width, height);
  return [g, width, height];
}

const used = (run, lock, now) => !run[5] ? 1 : Math.min(1, Math.max(0.04, 1 - (run[5] - now) / lock));

/** Draws one cell. `solid` collects the areas in a member's colour, where letters must be dark. */
function cell(g, x, y, w, height, run, lock, now, solid) {
  const state = run[2], flat = Math.max(2, Math.round(height * 0.12));
  const box = (colour, top, size, alpha = 1) => { g.globalAlpha = alpha; g.fillStyle = colour; g.fillRect(x, y + top, w, size); g.globalAlpha = 1; };
  if (state === 'acquired') {
    const full = Math.round(height * used(run, lock, now)), colour = ink.members[run[4] % 6];
    box(colour, 0, height, 0.2);
    box(colour, height - full, full);
    solid?.rect(x, y + height - full, w, full);
    if (run[5] && run[5] - now < lock / 5) box(ink.bad, 0, flat);
  } else if (state === 'lapsed' || state === 'released') {
    box(state === 'lapsed' ? ink.bad : ink.again, 0, height);
    solid?.rect(x, y, w, height);
  } else if (state === 'unknown') {
    box(ink.soft, 0, height, 0.18);
  } else box(state === 'accepted' || state === 'no_record' ? ink.done : state === 'dead_lettered' ? ink.soft : ink.bad, height - flat, flat);
}

/** Returns the position of the letter: in the larger part of the cell, so that the edge does not cross it. */
function middle(run, lock, now) {
  const full = run[2] === 'acquired' ? used(run, lock, now) : 1;
  return full < 0.5 ? (1 - full) / 2 : 1 - full / 2;
}

const MARKS = { dead_lettered: '×', rejected: '×', archived: '†', unknown: '?', no_record: '·' };
const glyph = ([, , state, count, member]) => state === 'acquired' ? letter(member) : state === 'released' || state === 'lapsed' ? count : MARKS[state] ?? '';
const weight = (run, lock, now) => run[2] === 'acquired' ? (used(run, lock, now) > 0.8 ? 9 : 4 + used(run, lock, now))
  : { lapsed: 8, released: 7, unknown: 3, archived: 1.5, rejected: 1.5, dead_lettered: 1 }[run[2]] ?? 0;

/** Draws a small cell for legends and lists. */
export function key(canvas, run) {
  const [g, w, height] = clear(canvas), solid = new Path2D();
  if (run[2] === 'acquired') { g.fillStyle = ink.members[run[4] % 6]; g.fillRect(0, 0, w, height); solid.rect(0, 0, w, height); } else cell(g, 0, 0, w, height, run, 0, 0, solid);
  write(g, [[w / 2, height / 2, run]], height * 0.72, solid);
}

/** Writes the letters in the text colour, and again in a dark colour on top of a member's colour. */
function write(g, marks, size, solid) {
  g.font = `600 ${size}px ${ink.font}`;
  g.textAlign = 'center';
  g.textBaseline = 'middle';
  const all = () => { for (const [x, y, run] of marks) { const text = glyph(run); if (text !== '') g.fillText(text, x, y + size * 0.06); } };
  g.fillStyle = ink.ink;
  all();
  g.save();
  g.clip(solid);
  g.fillStyle = ink['on-member'];
  all();
  g.restore();
}

/** Returns when a held run was delivered; 0 if that is unknown. Renews do not change it. */
export const delivered = (run, lock) => run[8] ?? (run[5] ? run[5] - lock : 0);

/** Returns the age of the oldest held record in ms, or 0, and whether a lock is about to expire. */
export function oldest({ runs, lock_ms }, now) {
  const held = runs.filter(run => run[2] === 'acquired' && delivered(run, lock_ms));
  const age = held.reduce((most, run) => Math.max(most, 1, now - delivered(run, lock_ms)), 0);
  return { age, late: held.some(run => run[5] && run[5] - now < lock_ms / 5) };
}

/** Names the holder of a run. Pods often share a client id, so the proxy is named if there are several. */
export function holder(run, { members, proxies }) {
  const client = short(members[run[4]] ?? ''), proxy = proxies?.[run[4]];
  return proxy ? `${client} on ${short(proxy)}` : client;
}

/** Says how long a run has been held, and how long its lock lasts. */
function heldFor(run, lock, now) {
  const since = delivered(run, lock), until = run[5];
  if (!since) return '';
  if (!until) return ` for ${lasting(now - since)}`;
  if (until - since > lock + 50) return ` for ${lasting(now - since)}, renewed for another ${seconds(until - now)}`;
  return ` for ${seconds(now - since)} (lock: ${seconds(until - since)})`;
}

/** Chooses one cell width for all lines of a list, so that they can be compared. Three of four windows fit with one cell for each record. */
export function scale(windows, width, before) {
  const typical = windows.map(w => w.end - w.start + 1).sort((a, b) => a - b)[Math.floor(windows.length * 0.75)] || 1;
  if (before?.width === width && typical < before.typical * 1.5 && typical > before.typical * 0.5) return before;
  const pitch = [12, 10, 8, 7, 6, 5].find(p => typical * 1.3 < width / p) ?? 4;
  return { width, typical, pitch, room: Math.floor(width / pitch) };
}

/** Draws a window in one line. Cells keep their place while the start offset moves. When the line is full, it starts again. */
export function strip(canvas, window, now, scale) {
  const [g, , height] = clear(canvas), { start, end, runs, lock_ms } = window, { pitch, room } = scale;
  let view = canvas.view;
  if (view?.id !== window.id || view.scale !== scale || end >= view.base + room * view.each || start < view.base) {
    const each = Math.ceil((end - start + 2) * 1.08 / room);
    view = canvas.view = { id: window.id, scale, each, base: start - start % each };
  }
  const cells = [];                                          // if several records share a cell, the most urgent one is shown
  for (const run of runs) {
    const heavy = weight(run, lock_ms, now), last = Math.floor((run[1] - view.base) / view.each);
    for (let i = Math.max(0, Math.floor((run[0] - view.base) / view.each)); i <= last; i++) if (!(cells[i]?.[0] >= heavy)) cells[i] = [heavy, run];
  }
  cells.forEach(([, run], i) => cell(g, i * pitch, 0, pitch - 1, height, run, lock_ms, now));
  g.fillStyle = ink.ink;
  g.fillRect(Math.floor((start - view.base) / view.each) * pitch - 1, 0, 1, height);
}

/** The open window, with a cell for each record. Each line begins at a round number. */
export class Grid {
  constructor(canvas) { this.canvas = canvas; }

  run(offset) { return this.window?.runs.find(run => run[0] <= offset && offset <= run[1]); }

  layout(width, unit) {
    const { start, end, id } = this.window, size = end - start + 1, gutter = 4.2 * unit, gap = 0.3 * unit;
    for (const [least, height] of [[1.05, 1.6], [0.8, 1.15], [0.58, 0.85], [0.42, 0.6]].map(pair => pair.map(n => Math.round(n * unit)))) {
      const tens = Math.max(1, Math.floor((width - gutter) / (least * 10 + gap))), columns = tens * 10, rows = Math.floor(9.6 * unit / height);
      const w = Math.floor((width - gutter - gap * (tens - 1)) / columns);
      const wide = tens > 1 ? (width - gutter - w * columns) / (tens - 1) : 0;   // the gaps use the remaining width
      this.view = { ...this.view, w, height, columns, gutter, gap: wide, rows: Math.max(rows, Math.ceil(size / columns) + 1) };
      if (rows * columns >= size + columns) break;
    }
    const { columns, rows } = this.view, last = Math.floor(end / columns), first = Math.floor(start / columns);
    const follow = this.hover === undefined || this.view.id !== id || this.view.of !== columns || last > this.view.top + rows;   // do not scroll while the user points at a record
    if (follow) this.view.top = Math.max(0, Math.min(first, last - rows + 1));
    Object.assign(this.view, { id, of: columns });
  }

  place(offset) {
    const { w, height, columns, gutter, gap, top } = this.view, column = offset % columns;
    return [Math.round(gutter + column * w + Math.floor(column / 10) * gap), (Math.floor(offset / columns) - top) * height];
  }

  /** Returns the first visible offset of the last drawing. */
  first({ id }) { return this.view?.id === id ? this.view.top * this.view.columns : 0; }

  /** Returns the offset under a point, or undefined. */
  at(x, y) {
    const { w, height, columns, gutter, gap, top } = this.view, ten = w * 10 + gap;
    const column = Math.floor((x - gutter) / ten) * 10 + Math.min(9, Math.floor((x - gutter) % ten / w));
    const offset = (top + Math.floor(y / height)) * columns + column;
    return x >= gutter && column < columns && this.run(offset) ? offset : undefined;
  }

  draw(window, now, selected) {
    this.window = window;
    const unit = ink.unit;
    this.layout(this.canvas.box?.[0] ?? this.canvas.clientWidth, unit);
    const { w, height, columns, rows, top, gutter } = this.view, tall = rows * height + 2;
    if (this.canvas.box?.[1] !== tall) { this.canvas.style.height = tall + 'px'; this.canvas.box = [this.canvas.clientWidth, tall]; sizes.observe(this.canvas); }
    const [g] = clear(this.canvas), marks = [], solid = w > 9 ? new Path2D() : undefined;
    for (const run of window.runs) for (let offset = Math.max(run[0], top * columns); offset <= run[1]; offset++) {
      const [x, y] = this.place(offset);
      cell(g, x, y + 1, w - 1, height - 2, run, window.lock_ms, now, solid);
      if (solid) marks.push([x + (w - 1) / 2, y + 1 + (height - 2) * middle(run, window.lock_ms, now), run]);
    }
    if (solid) write(g, marks, height * 0.56, solid);
    g.fillStyle = ink.soft;
    g.textAlign = 'right';
    g.textBaseline = 'alphabetic';
    g.font = `${0.75 * unit}px ${ink.font}`;
    for (let step = Math.ceil(unit / height), row = step - 1; row < rows && (top + row) * columns <= window.end; row += step) g.fillText(String((top + row) * columns), gutter - 8, (row + 1) * height - 2);
    const [x, y] = this.place(window.start);
    g.fillStyle = ink.ink;
    g.fillRect(x - 2, y, 2, height);
    for (const [offset, line] of [[this.hover, 1], [selected, 2]]) if (this.run(offset) && offset >= top * columns) {
      const [x, y] = this.place(offset);
      g.strokeStyle = ink.ink;
      g.lineWidth = line;
      g.strokeRect(x - 1, y, w + 1, height);
    }
  }
}

/** Describes a record in words, for tooltips and screen readers. */
export function describe(run, window, now) {
  if (!run) return 'unknown';
  const [, , state, count, , , assumedLimit, lacksPayload] = run;
  const times = count > 1 ? `, delivery ${count}` : '', after = count > 1 ? ` after ${count} deliveries` : '';
  if (assumedLimit) {
    const end = { released: 'released', lapsed: 'not acknowledged', dead_lettered: 'dead letter written' }[state] ?? 'not accepted';
    return `${end}${after}; waiting for redelivery or archived, depending on the delivery limit`;
  }
  return {
    acquired: state === 'acquired' && `held by ${holder(run, window)}${heldFor(run, window.lock_ms, now)}${times}`,
    released: `released${after}, will be delivered again`, lapsed: `not acknowledged${after}, will be delivered again`,
    accepted: `accepted${times}`, rejected: `rejected, no dead letter${times}`,
    dead_lettered: `dead letter written${lacksPayload ? ' without its payload' : ''}${times}`, archived: `archived${after}, no dead letter`,
    unknown: 'unknown: the log does not show what happened to it', no_record: 'there is no record at this offset',
  }[state];
}
