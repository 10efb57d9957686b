// The page: it keeps the selection, asks the server for data, and draws. A message of the server has the parts that changed.
import { $, copy, fill, h, number, plural, repeat, useZone } from './dom.js';
import { addressOf, formatPlace, parsePlace, readAddress, writeAddress } from './address.js';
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
import { showFailed } from './failed.js';
import { showFound, showResult } from './found.js';
import { showStatus, unheardSince } from './stale.js';
import * as panels from './panels.js';
import { server } from './server.js';

const state = {}, query = { open: '', sort: 'need', filter: '', group: '', page: 0, size: innerHeight > 1100 ? 25 : 12 };
const grid = new Grid($('grid')), story = new Story($('story'));
const still = matchMedia('(prefers-reduced-motion: reduce)');
let place = null;      // the partition or the record that the user has chosen; without it, the page chooses
let chosen = null, told, skew = 0, second;
let connection = 'connecting';
let connections = 0;   // counts the returns of the server, which may have restarted
let tellings = 0;      // only the latest request for a story counts
let retellAt = 0;      // a story that took the server long is asked for again less often
let searches = 0;      // only the latest search counts, and only while the user has chosen nothing else
let lastSearch;        // its result, for the choice among several groups
let sought = '';       // the selector of the row to which a search leads, once the server has sent it
let repeatedStep = ''; // typing, or moving through the grid, makes only one entry in the browser's history
let selectAt = 0;      // the first selection waits until then, because a part of the log can make the wrong group look most urgent
const CATCH_UP_MS = 3000;
const now = () => connection === 'live' ? state.outage?.since ?? Date.now() + skew : state.time;   // the time stops with the data
const view = () => ({ group: query.group, search: query.filter, place });
const isCutOff = () => Boolean(state.outage?.unreached || state.outage?.since && !state.outage.catching_up);
const isPicked = () => place !== null && place.offset !== null;

const source = server(receive, () => connect('lost'));

function receive(message, isFirst) {
  skew = message.time - Date.now();
  if (isFirst) forgetStream(message);
  if (message.open && !state.open) second = undefined;   // the texts around the grid are still those of an earlier window
  const wasCutOff = isCutOff();
  Object.assign(state, message);
  if (wasCutOff !== isCutOff() && !(isCutOff() && story.hasHistory)) told = null;   // a history from before an outage stays
  if (message.proxy) {
    $('cluster').textContent = message.proxy.cluster + (message.proxy.brokers ? `, ${plural(message.proxy.brokers, 'broker')}` : '');
    $('zone').textContent = `Times in ${useZone(message.proxy.utc_offset_s)}`;
    document.body.classList.toggle('no-log', Boolean(message.proxy.no_log));
  }
  connection = 'live';
  showStatus(connection, state);
  story.program = state.proxy.program ?? 'ackproxy';
  const ready = !state.outage.unreached && !state.attention.some(note => panels.OUTAGES.includes(note.kind));
  blank(ready && !state.directory.total && !query.group);
  if (!query.group && selectFirstGroup()) return;
  if (query.group && !query.open && state.windows.rows.length) {
    query.open = state.windows.rows[0].id;
    return subscribe();
  }
  document.body.classList.toggle('no-group', !query.group);
  document.body.classList.toggle('no-records', !query.group || !state.windows.in_group);
  document.body.classList.toggle('no-window', !state.open);
  document.body.classList.toggle('no-story', !query.group || !state.open && !isPicked());
  const read = second !== (second = Math.floor(message.time / 1000));   // text changes once a second
  if (read) showPanels();
  if (read || !still.matches) draw(read);
  if (isFirst) revealSought();
}

/** Drops what earlier streams have sent, because the server may have restarted. */
function forgetStream(first) {
  if (connection !== 'live') {
    connections++;
    told = null;
    story.clear();
    if (!isPicked()) chosen = null;
  }
  state.open = null;
  second = undefined;
  if (!first.open && !place) query.open = '';
}

/** Selects the most urgent group. The page does so only once, so that it never changes the subject under its reader. */
function selectFirstGroup() {
  if (state.behind) selectAt ||= Date.now() + CATCH_UP_MS;
  const first = state.directory.rows[0];
  if (!first || Date.now() < selectAt) return false;
  show({ ...view(), group: first.group });
  writeAddress(view(), true);
  return true;
}

/** @returns {void} */
function showPanels() {
  const staleSince = unheardSince(connection, state), hasNoLog = Boolean(state.proxy.no_log);
  showGroups(state.directory, state.triage, query.group, { staleSince: staleSince || (state.outage.since ?? 0), hasNoLog });
  showProxies(state.proxies, staleSince);
  if (query.group || !state.directory.total) {   // otherwise the parts are still about all groups
    const summary = { ...state.summary, staleSince, hasNoLog };
    const otherGroups = state.triage.filter(one => one.state === 'ongoing' && one.group !== query.group).length;
    panels.notes(state.attention, now(), otherGroups, state.proxy, summary);
    showSummary(summary, state.groups, state.proxy.program);
    showRules(state.rules, state.attention, state.proxy);
    showSeries(state.series);
    panels.rates(state.rates);
    showMembers(state.groups, state.attention, query.filter, $('member-sort').value);
    panels.windows(state.windows, now(), query);
    showFailed(state.failed, now(), place ? formatPlace(place) : '', `${connections} ${summary.group}`);
  }
  foldAll();
}

/** Draws the open window. Its text also changes when the user points at a record or selects one. */
function draw(read = true) {
  const w = state.open;
  if (w) {
    if (!isPicked() && chosen < grid.first(w) && !$('record').matches(':hover, :focus-within')) chosen = null;   // scrolled out of sight, and the user had not selected it
    chosen ??= w.runs.filter(r => r[2] === 'acquired').sort((a, b) => delivered(a, w.lock_ms) - delivered(b, w.lock_ms) || b[3] - a[3])[0]?.[0] ?? w.end;
    grid.draw(w, now(), chosen);
    if (read) words(w);
  }
  if (!state.proxy || !query.group || !w && !isPicked()) return;
  const { topic, partition } = w ?? place;   // a record can have a story although the page has no window for it
  const version = `${query.group}/${topic}/${partition}/${chosen} ${w && grid.run(chosen)?.slice(2, 5)}`;   // not the end of the lock: a member can renew it many times a second
  if (version !== told) { told = version; tell({ group: query.group, topic, partition, offset: chosen }); }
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

async function tell(record) {
  const badge = n => { const canvas = h('canvas.key'); requestAnimationFrame(() => key(canvas, [0, 0, 'acquired', 1, n, 0])); return canvas; };
  const asked = Date.now(), { open } = query, telling = ++tellings;
  retellAt = Infinity;
  const answer = state.proxy.no_log ? { absence: 'no_log' } : isCutOff() ? { absence: 'outage' } : await source.explain(record);
  if (telling !== tellings) return;
  retellAt = answer.absence === 'failed' ? 0 : Date.now() + 10 * (Date.now() - asked);   // the time of a failure says nothing about its cost
  if (chosen !== record.offset || query.group !== record.group || query.open !== open) return;
  story.show(answer, record, badge);
  story.tick(now(), grid.run(chosen)?.[5]);
}

/** Selects a record of the open window. */
function choose(offset, step) {
  if (offset === undefined || !state.open) return;
  chosen = offset;
  place = { topic: state.open.topic, partition: state.open.partition, offset };
  remember(step);
  draw();
}

/** Makes all panels show a view. */
function show(next) {
  const isSameGroup = next.group === query.group, keepsWindow = isSameGroup && !next.place && !place;
  const open = next.place && next.group ? `${next.group}/${next.place.topic}/${next.place.partition}` : keepsWindow ? query.open : '';
  if (!isSameGroup) foldAnew();
  if (!isSameGroup || open !== query.open || next.place?.offset !== place?.offset) {
    chosen = next.place?.offset ?? null;
    told = null;
    story.clear();
  }
  if (open !== query.open) state.open = null;
  place = next.place;
  if ($('filter').value.trim() !== next.search) $('filter').value = next.search;
  look({ group: next.group, filter: next.search, open });
}

/** Shows what the user has chosen, and puts it into the address. */
function go(changes, step) {
  show({ ...view(), ...changes });
  remember(step);
}

function remember(step = '') {
  writeAddress(view(), step !== '' && step === repeatedStep);
  repeatedStep = step;
  endSearch();
}

function endSearch() {
  searches++;
  sought = '';
  showFound('');
}

/** Opens a partition and selects the requested record, or else the one that has been held longest. */
function open({ group = query.group, topic, partition, offset = null }) {
  go({ group: group || query.group, place: { topic, partition, offset } });
}

function look(changes) {
  Object.assign(query, { page: 0 }, changes);
  subscribe();
}

/** Asks for the data of the current view. After a break, what the page has is not current until that has come. */
function subscribe() {
  $('freeze').classList.remove('on');
  $('freeze').textContent = 'Freeze display';
  if (connection === 'frozen') connect('connecting');
  source.watch(query);
}

const ROWS = { record: '#record', member: '#member-rows tr', proxy: '#proxies tbody.found' };

/** Leads to the thing that the search field names, in the selected group if that has it. */
async function search() {
  const text = $('filter').value.trim(), record = parsePlace(text), isRecord = record !== null && record.offset !== null;
  if (!text) return;
  endSearch();
  const number = searches;
  showFound('Searching…');
  const result = await source.search(isRecord ? { record: formatPlace(record) } : { name: text });
  if (number !== searches) return;

  const { kind, groups = [] } = result;
  const group = groups.includes(query.group) ? query.group : groups[0] ?? query.group;
  const next = { group, search: isRecord ? '' : text, place: isRecord || kind === 'topic' ? record : null };
  if (groups.length || kind === 'proxy') {
    go(next, 'typing');
    repeatedStep = '';
    sought = ROWS[kind] ?? '';
  }
  lastSearch = { result, view: next };
  showResult(result, next);
}

/** Shows the view in the address. If that names a record and no group, a search finds the group. */
function showAddress() {
  const next = readAddress();
  if (next.group || !next.place) return show(next);
  show({ group: '', search: formatPlace(next.place), place: null });
  repeatedStep = 'typing';
  search();
}

function revealSought() {
  const row = sought && document.querySelector(sought);
  if (row && $('found').querySelector('a') === null) row.scrollIntoView({ block: sought === ROWS.record ? 'start' : 'center' });   // a choice of groups must stay in sight
  sought = '';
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
  fill($('blank'), { title: state.proxy.no_log ? 'The brokers list no share group' : 'No records yet' });
  fill($('blank'), { command: `kafka-console-share-consumer.sh --bootstrap-server ${state.proxy.bootstrap} \\\n  --topic orders --group ackproxy-trial` });
  repeat($('lesson'), 't-key', LESSON, (node, [run, name]) => { fill(node, { name }); key(node.firstElementChild, run); });
}

/** Shows that no messages come, and marks what the page has as not current. */
function connect(to) {
  if (connection === to) return;
  connection = to;
  showStatus(connection, state);
  if (state.directory && state.summary.group === query.group) showPanels();
}

/** Stops or continues the updates of the page. A new subscription receives everything once. */
function toggleFreeze() {
  if (connection === 'frozen') return subscribe();
  source.close();
  $('freeze').classList.add('on');
  $('freeze').textContent = 'Unfreeze display';
  connect('frozen');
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
  choose(Math.min(end, Math.max(runs[0][0], to)), 'moving');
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
clicks('failed-rows', record => {
  open(record);
  if (!matchMedia('(min-width: 1181px)').matches) sought = ROWS.record;   // on a wide screen, the history is beside the list
});
clicks('groups', ({ group }) => { if (group !== query.group) go({ group, place: null }); });   // the search stays, because it may have led there
clicks('member-rows', ({ member_id }) => go({ search: query.filter === member_id ? '' : member_id }));
$('found').addEventListener('click', event => {
  const group = event.target.item;
  if (group === undefined || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  go({ ...lastSearch.view, group });
  sought = ROWS[lastSearch.result.kind] ?? '';
});
$('member-sort').addEventListener('change', () => showMembers(state.groups, state.attention, query.filter, $('member-sort').value));
$('blocker').addEventListener('click', event => { if (event.target.matches('button')) choose(state.open.start); });
$('filter').addEventListener('input', () => go({ search: $('filter').value.trim() }, 'typing'));
$('find').addEventListener('submit', event => {
  event.preventDefault();
  search();
});
addEventListener('popstate', () => {
  if (addressOf(readAddress()) === addressOf(view())) return;   // a link within the page
  repeatedStep = '';
  endSearch();
  showAddress();
});
$('sort').addEventListener('change', () => look({ sort: $('sort').value }));
$('newer').addEventListener('click', () => look({ page: query.page - 1 }));
$('older').addEventListener('click', () => look({ page: query.page + 1 }));
$('freeze').addEventListener('click', toggleFreeze);
document.addEventListener('keydown', event => { if (event.key === '/' && event.target !== $('filter')) { event.preventDefault(); $('filter').focus(); } });
document.addEventListener('visibilitychange', () => {
  if (connection === 'frozen') return;
  if (!document.hidden) return subscribe();
  source.close();
  connect('connecting');
});
function redraw() {
  colours();
  draw();
  if (state.windows && query.group) panels.windows(state.windows, now(), query);
}
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', redraw);
new ResizeObserver(() => requestAnimationFrame(redraw)).observe($('list'));   // by the next frame, the canvases know their new sizes
setInterval(() => {                                          // sort again, unless the user is in the list
  if (connection !== 'live' || source.isWaiting) return;
  if (Date.now() > retellAt && !state.outage.since) told = null;   // a late acknowledgement may have been added to the story
  if (!$('list').matches(':hover, :focus-within')) source.watch(query);
}, 10_000);

colours();
showAddress();
if (isPicked()) sought = ROWS.record;
