// The page: it keeps the selection, asks the server for data, and draws. A message of the server has the parts that changed.
import { $, ago, clock, copy, fill, h, number, plural, repeat } from './dom.js';
import { short } from './names.js';
import { Grid, KEYS, colours, delivered, describe, key } from './window.js';
import { Story } from './story.js';
import { foldAll, foldAnew } from './fold.js';
import { showGroups } from './groups.js';
import { showSummary } from './summary.js';
import { showRules } from './rules.js';
import { showSeries } from './series.js';
import { showMembers } from './members.js';
import { showProxies } from './proxies.js';
import * as panels from './panels.js';
import { server } from './server.js';

const state = {}, query = { open: '', sort: 'need', filter: '', group: '', page: 0, size: innerHeight > 1100 ? 25 : 12 };
const grid = new Grid($('grid')), story = new Story($('story'));
const still = matchMedia('(prefers-reduced-motion: reduce)');
let chosen = null, picked = false, wanted = null, told, skew = 0, frozen = false, second;
let retellAt = 0;   // a story that took the server long is asked for again less often
let seeking = false;   // the user has submitted a search, which may lead to another group
let selectAt = 0;      // the first selection waits until then, because a part of the log can make the wrong group look most urgent
const CATCH_UP_MS = 3000;
const now = () => frozen || document.body.dataset.link === 'lost' ? state.time : Date.now() + skew;   // the time stops with the page

const source = server(receive, connection);

function receive(message) {
  skew = message.time - Date.now();
  if (frozen) return;
  Object.assign(state, message);
  if ('behind' in message) connection('live');
  if (message.proxy) $('cluster').textContent = message.proxy.cluster + (message.proxy.brokers ? `, ${plural(message.proxy.brokers, 'broker')}` : '');
  story.program = state.proxy.program ?? 'ackproxy';
  const ready = !state.attention.some(note => note.kind === 'not_ready');
  blank(ready && !state.directory.total && !query.group);
  const group = groupToSelect(message);
  if (group) return select(group);
  document.body.classList.toggle('no-group', !query.group);
  document.body.classList.toggle('no-records', !query.group || !state.windows.matching && !query.open);
  if (query.group && message.windows?.rows.length && (wanted !== null || !query.open)) return open({ ...message.windows.rows[0], offset: wanted });
  const read = second !== (second = Math.floor(message.time / 1000));   // text changes once a second
  if (read) showPanels();
  if (read) foldAll();
  if (read || !still.matches) draw(read);
}

/**
 * Returns the group to select, if any. The page selects by itself only once, so that it never changes the subject under its reader.
 * @param {{ directory?: object }} message
 * @returns {string | undefined}
 */
function groupToSelect(message) {
  const { rows } = state.directory;
  if (!query.group) {
    if (state.behind) selectAt ||= Date.now() + CATCH_UP_MS;
    return Date.now() < selectAt ? undefined : rows[0]?.group;
  }
  if (!seeking || !message.directory) return undefined;
  seeking = false;
  return rows.some(row => row.group === query.group) ? undefined : rows[0]?.group;
}

/** @returns {void} */
function showPanels() {
  showGroups(state.directory, state.triage, query.group);
  showProxies(state.proxies);
  if (!query.group && state.directory.total) return;   // the parts are still about all groups
  const otherGroups = state.triage.filter(one => one.state === 'ongoing' && one.group !== query.group).length;
  panels.notes(state.attention, now(), otherGroups, state.proxy, state.summary);
  showSummary(state.summary, state.groups);
  showRules(state.rules, state.attention, state.proxy);
  showSeries(state.series);
  panels.rates(state.rates);
  showMembers(state.groups, state.attention, query.filter, $('member-sort').value);
  panels.windows(state.windows, now(), query);
}

/** Opens a window and selects the requested record, or else the one that has been held longest. */
function open({ id, group, topic, partition, offset = null }) {
  query.open = id ?? `${group}/${topic}/${partition}`;
  chosen = offset;
  picked = offset !== null;
  wanted = state.open = null;
  second = undefined;
  freeze(false);
}

/** Draws the open window. Its text also changes when the user points at a record or selects one. */
function draw(read = true) {
  const w = state.open;
  if (!w) return;
  if (!picked && chosen < grid.first(w) && !$('record').matches(':hover, :focus-within')) chosen = null;   // scrolled out of sight, and the user had not selected it
  chosen ??= w.runs.filter(r => r[2] === 'acquired').sort((a, b) => delivered(a, w.lock_ms) - delivered(b, w.lock_ms) || b[3] - a[3])[0]?.[0] ?? w.end;
  grid.draw(w, now(), chosen);
  const story = `${w.id}/${chosen} ${grid.run(chosen)?.slice(2, 5)}`;   // not the end of the lock: a member can renew it many times a second
  if (story !== told) { told = story; tell(w); }
  if (read) words(w);
}

function words(w) {
  const size = w.end - w.start + 1, limit = 2000,              // default of the brokers' limit for records in flight
    offset = grid.hover ?? w.start, say = offset => describe(grid.run(offset), w, now());
  fill($('window'), {
    name: `${short(w.topic, 16)}/${w.partition}`, group: `group ${short(w.group, 20)}`, size: `${plural(w.in_flight, 'record')} in flight${'lag' in w ? `, lag ${number(w.lag)}` : ''}`,
    waits: !size ? 'Nothing is in flight.' : grid.hover === undefined ? 'Oldest record in flight: offset' : 'Offset',
    first: size ? String(offset) : '', why: size ? `, ${say(offset)}` : '',
  });
  $('blocker').querySelector('button').hidden = !size;
  $('window-title').parentNode.title = `${w.topic}/${w.partition} in group ${w.group}`;
  $('window').classList.toggle('full', size > 0.9 * limit);
  const slider = { valuemin: w.runs[0]?.[0] ?? 0, valuemax: w.end, valuenow: chosen, valuetext: `${chosen}, ${say(chosen)}` };
  for (const [name, value] of Object.entries(slider)) $('grid').setAttribute('aria-' + name, value);
  legend(w);
  story.tick(now(), grid.run(chosen)?.[5]);
}

const LEGEND_MEMBERS = 8;   // the table of members has all

function legend(w) {
  const counts = new Map(), order = Object.keys(KEYS);
  for (const run of w.runs) {
    const [name, rank] = run[2] === 'acquired' ? [w.proxies?.[run[4]] ?? w.members[run[4]], run[4]] : [KEYS[run[2]], 1e6 + order.indexOf(run[2])];
    const of = counts.get(rank) ?? { name, run, rank, count: 0 };
    counts.set(rank, Object.assign(of, { count: of.count + Math.max(0, run[1] - Math.max(run[0], w.start) + 1) }));
  }
  const items = [...counts.values()].filter(c => c.count);
  const holders = items.filter(c => c.run[2] === 'acquired').sort((a, b) => b.count - a.count || a.rank - b.rank);
  const others = holders.length > LEGEND_MEMBERS ? holders.slice(LEGEND_MEMBERS - 1) : [];
  const shown = items.filter(c => !others.includes(c));
  if (others.length) shown.push({ name: plural(others.length, 'more member'), rank: 1e6 - 1, count: others.reduce((sum, c) => sum + c.count, 0) });
  repeat($('legend'), 't-key', shown.sort((a, b) => a.rank - b.rank), (node, item) => {
    fill(node, { name: short(item.name), count: number(item.count) }).title = item.name;
    node.firstElementChild.hidden = !item.run;
    if (item.run) key(node.firstElementChild, item.run);
  });
}

async function tell({ group, topic, partition }) {
  const badge = n => { const canvas = h('canvas.key'); requestAnimationFrame(() => key(canvas, [0, 0, 'acquired', 1, n, 0])); return canvas; };
  const record = { group, topic, partition, offset: chosen };
  const asked = Date.now();
  retellAt = Infinity;
  const answer = await source.explain(record);
  retellAt = Date.now() + 10 * (Date.now() - asked);
  if (chosen !== record.offset || query.group !== group) return;
  story.show(answer, record, badge);
  story.tick(now(), grid.run(chosen)?.[5]);
}

function choose(offset) {
  if (offset === undefined) return;
  chosen = offset;
  picked = true;
  draw();
}

function look(changes) {
  Object.assign(query, { page: 0 }, changes);
  second = undefined;
  freeze(false);
}

/** Searches for a text, or ends the search for it. */
function toggleFilter(text) {
  const filter = query.filter === text ? '' : text;
  $('filter').value = filter;
  look({ filter });
}

/**
 * Makes all panels show a group. The search stays, because it may have led there.
 * @param {string} group
 * @returns {void}
 */
function select(group) {
  if (group === query.group) return;
  state.open = told = null;
  story.clear();
  foldAnew();
  look({ group, open: '' });
}

const LESSON = [
  [[0, 0, 'acquired', 1, 0, 0], 'Held by a member. Each member has a letter and a colour.'],
  [[0, 0, 'accepted', 1], 'Accepted. Settled records are drawn as flat bars.'],
  [[0, 0, 'released', 2], 'Released, and waiting for redelivery. The number is the delivery count.'],
  [[0, 0, 'lapsed', 1], 'Not acknowledged: the lock expired, or the member is gone. Waiting for redelivery.'],
  [[0, 0, 'archived', 5], 'Archived by the broker at the delivery limit.'],
];

/** Before the first share group, the page shows how to connect one, and explains its symbols. */
function blank(on) {
  document.body.classList.toggle('blank', on);
  $('blank').hidden = !on;
  if ($('blank').contains($('proxies')) !== on) $(on ? 'lesson' : 'members').after($('proxies'));   // idle proxies have a status, too
  if (!on) return;
  fill($('blank'), { command: `kafka-console-share-consumer.sh --bootstrap-server ${state.proxy.bootstrap} \\\n  --topic orders --group ackproxy-trial` });
  repeat($('lesson'), 't-key', LESSON, (node, [run, name]) => { fill(node, { name }); key(node.firstElementChild, run); });
}

function connection(to) {
  if (to === 'live' && state.behind) to = 'behind';
  document.body.dataset.link = to;
  $('link').textContent = { live: 'Live', frozen: `Frozen at ${clock(now())}`, behind: `Behind by ${ago(state.behind * 1000)}`, lost: `Connection lost at ${clock(now())}. Trying again.` }[to];
}

/** Stops or continues the updates of the page. A new subscription receives everything once. */
function freeze(on) {
  frozen = on;
  $('freeze').classList.toggle('on', on);
  $('freeze').textContent = on ? 'Unfreeze display' : 'Freeze display';
  if (!on) return source.watch(query);
  source.close();
  connection('frozen');
}

const at = event => { const box = $('grid').getBoundingClientRect(); return grid.window && grid.at(event.clientX - box.x, event.clientY - box.y); };
const point = offset => { if (offset !== grid.hover) { grid.hover = offset; draw(); } };
$('grid').addEventListener('pointermove', event => point(at(event)));
$('grid').addEventListener('pointerleave', () => point(undefined));
$('grid').addEventListener('click', event => choose(at(event)));
$('grid').addEventListener('keydown', event => {
  if (!state.open) return;
  const { start, end, runs } = state.open, run = grid.run(chosen) ?? [start, start], { columns } = grid.view;
  const to = {
    ArrowLeft: chosen - 1, ArrowRight: chosen + 1, ArrowUp: chosen - columns, ArrowDown: chosen + columns,
    Home: start, End: end, PageUp: run[0] - 1, PageDown: run[1] + 1,
  }[event.key];
  if (to === undefined) return;
  event.preventDefault();
  choose(Math.min(end, Math.max(runs[0][0], to)));
});

/** Calls `act` with the item of the clicked row, note or button. */
const clicks = (id, act) => $(id).addEventListener('click', event => {
  for (let node = event.target; node !== $(id); node = node.parentNode) if (node.item) return act(node.item, event.target);
});
clicks('rows', open);
clicks('notes', (note, target) => {
  if (target.matches('.copy')) copy(target.previousElementSibling, target);
  if (!target.matches('.place')) return;
  open(panels.placeOf(note));
  $('window').scrollIntoView();
});
clicks('groups', ({ group }) => select(group));
clicks('member-rows', ({ member_id }) => toggleFilter(member_id));
$('member-sort').addEventListener('change', () => showMembers(state.groups, state.attention, query.filter, $('member-sort').value));
$('blocker').addEventListener('click', event => { if (event.target.matches('button')) choose(state.open.start); });
$('filter').addEventListener('input', () => look({ filter: $('filter').value.trim() }));
$('find').addEventListener('submit', event => {
  event.preventDefault();
  const [, window, offset] = $('filter').value.replaceAll(',', '').replace(/-(\d+)@/, '/$1/').match(/^\s*(\S+\/\d+)\/(\d+)\s*$/) ?? [];
  if (window) {
    wanted = +offset;
    $('filter').value = window;
    $('window').scrollIntoView();
  }
  seeking = true;
  look({ filter: $('filter').value.trim() });
});
$('sort').addEventListener('change', () => look({ sort: $('sort').value }));
$('newer').addEventListener('click', () => look({ page: query.page - 1 }));
$('older').addEventListener('click', () => look({ page: query.page + 1 }));
$('freeze').addEventListener('click', () => freeze(!frozen));
document.addEventListener('keydown', event => { if (event.key === '/' && event.target !== $('filter')) { event.preventDefault(); $('filter').focus(); } });
document.addEventListener('visibilitychange', () => { if (document.hidden) source.close(); else if (!frozen) source.watch(query); });
const redraw = () => { colours(); draw(); };
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', redraw);
addEventListener('resize', redraw);
setInterval(() => {                                          // sort again, unless the user is in the list
  if (Date.now() > retellAt) told = null;                    // a late acknowledgement may have been added to the story
  if (!frozen && !document.hidden && !$('list').matches(':hover, :focus-within')) source.watch(query);
}, 10_000);

colours();
look({});
