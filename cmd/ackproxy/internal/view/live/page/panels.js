// The panels around the open window: problems, rates, and the list of windows.
import { $, ago, clock, fill, number, plural, repeat, seconds } from './dom.js';
import { short } from './names.js';
import { fillSentences, quote, say } from './prose.js';
import { belongsToRules, whereToRun } from './rules.js';
import { oldest, scale, strip } from './window.js';
import { notCovered, titleWithoutNotes } from './summary.js';

const ANOMALIES = { ack_not_held: 'for records that it apparently did not hold', late_ack: 'after the lock had expired' };
const named = (kind, name) => `${kind} ${quote(short(name, 20))}`;

/** One sentence for each kind of problem. The first value says whether it is urgent. */
const sentences = {
  lock_ending: (n, now) => [true, `${named('Client', n.client_id ?? '')} is holding ${plural(n.records, 'record')}. The first lock expires in ${seconds(n.until - now)} (partition ${short(n.topic, 20)}/${n.partition}).`],
  audit_gap: n => [true, `${plural(n.lost, 'audit event was', 'audit events were')} lost${n.proxy ? ` on ${named('proxy', n.proxy)}` : ''}: ${n.reason.replaceAll('_', ' ')}.`],
  page_behind: n => [false, `This page missed ${plural(n.lost, 'event')}, because there were too many at once. The audit log has them.`],
  dead_letters_refused: n => [true, `No topic accepts ${plural(n.records, 'dead letter')} of ${named('policy', n.policy)}. To see why, run ackproxy dlq inspect -c FILE with the proxy's configuration.`],
  dead_letters_waiting: n => [false, `${plural(Math.ceil(n.bytes / 1024), 'KiB', 'KiB')} of dead letters of ${named('policy', n.policy)} are waiting in the proxy's spool.`],
  chaos_armed: (n, now) => [!n.dry_run, `${named('Chaos scenario', n.scenario)} is armed${n.proxy ? ` on ${named('proxy', n.proxy)}` : ''} for another ${ago(n.until - now)}: ${n.dry_run ? 'it is a dry run, without faults' : 'faults are being injected on purpose'}.`],
  payload_missing: n => [true, `${plural(n.records, 'dead letter')} from ${named('topic', n.topic)} ${n.records === 1 ? 'has' : 'have'} no payload: ${n.reason}.`],
  policy_failed: n => [false, `${named('Policy', n.policy)} failed ${plural(n.times, 'time')}: ${n.error}. Action taken: ${n.did}.`],
  anomaly: n => [false, `${n.client_id ? named('Client', n.client_id) : 'A client'} sent ${plural(n.times, 'acknowledgement request')} ${ANOMALIES[n.anomaly] ?? `with the anomaly ${quote(n.anomaly)}`} (${n.topics.length > 1 ? 'topics' : 'topic'} ${n.topics.map(topic => quote(short(topic, 20))).join(', ')}).`],
};

/** The kinds that come with their sentence and are not urgent. */
const CALM = ['topic_skipped', 'more_findings', 'repeated', 'log_incomplete', 'letters_spooled', 'lag_unreadable'];

/** Returns whether a problem is urgent, and its sentence. That names groups only if it may concern others than the selected one. */
function sentence(note, now) {
  const ordered = note.kind === 'limited' && ['rule', 'easing'].includes(note.reason);
  const [urgent, text] = sentences[note.kind]?.(note, now) ?? [!CALM.includes(note.kind) && !note.until && !ordered, note.lead ?? note.text], of = note.groups ?? [];
  const names = of.slice(0, 3).map(name => quote(short(name, 20))).join(', ') + (of.length > 3 ? ` and ${of.length - 3} more` : '');
  return [urgent, of.length ? `${of.length > 1 ? 'Groups' : 'Group'} ${names}: ${text}` : text];
}

/** Gives the anomalies of one client that differ only in their topic one note. */
function mergeAnomalies(all) {
  const merged = [];
  for (const note of all) {
    const isAlike = other => other.kind === 'anomaly' && ['anomaly', 'client_id', 'group'].every(key => other[key] === note[key]);
    const first = note.kind === 'anomaly' && merged.find(isAlike);
    if (first) Object.assign(first, { times: first.times + note.times, time: Math.max(first.time, note.time), topics: [...first.topics, note.topic] });
    else merged.push(note.kind === 'anomaly' ? { ...note, topics: [note.topic] } : note);
  }
  return merged;
}

/** The kinds that say that the source of the page's facts is gone. */
export const OUTAGES = ['outage', 'not_ready', 'topic_unreadable', 'brokers_unreadable'];

const LOSSES = ['lost', 'payload_missing', 'dead_letters_refused'];

/** Orders the problems: an outage, an active pause, losses, other urgent problems, the rest, and what has ended. */
function rank(note, all, now) {
  if (OUTAGES.includes(note.kind)) return -2;
  if (note.kind === 'broker' && !hasEnded(note)) return -1;
  if (note.kind === 'limited' && all.some(other => other.pauses && other.limit_id === note.limit_id)) return 0;
  if (LOSSES.includes(note.kind)) return hasEnded(note) ? 1 : 1.5;
  if (hasEnded(note)) return 4;
  return sentence(note, now)[0] ? 2 : 3;
}

const hasEnded = note => Boolean(note.basis && note.until && !note.end_unknown);

/** Returns the heading under which a problem stands. A loss needs an action even after it has ended, so it stays at the top. */
function headingOf(note) {
  if (!hasEnded(note)) return 'Ongoing or recent';
  return LOSSES.includes(note.kind) ? 'Ended, but the records are still lost' : 'Ended';
}

/** Shows the problems of the selected group and of the proxies. The title of the tab also counts the other groups whose trouble goes on. */
export function notes(all, now, otherGroups, proxy, summary) {
  const items = mergeAnomalies(all).filter(item => !belongsToRules(item, all)).sort((a, b) => rank(a, all, now) - rank(b, all, now));
  const urgent = items.filter(item => sentence(item, now)[0]).length + otherGroups;
  fill($('urgent'), { urgent: urgent ? `${plural(urgent, 'urgent problem')}` : '' });
  document.title = summary.staleSince ? '(not current) ackproxy' : urgent ? `(${urgent}) ackproxy` : 'ackproxy';
  $('attention-title').textContent = items.length ? (summary.staleSince ? `Needed attention at ${clock(summary.staleSince)}` : 'Needs attention') : titleWithoutNotes(summary, now);
  say($('not-covered'), notCovered(summary, items.length > 0, proxy?.program));
  say($('injected'), items.filter(item => item.kind === 'faults_injected').map(item => item.text).join(' '));
  const listed = items.filter(item => item.kind !== 'faults_injected');
  repeat($('notes'), 't-note', listed, (node, item, i) => {
    const heading = node.querySelector('h3');
    heading.hidden = !listed.some(hasEnded) || i > 0 && headingOf(listed[i - 1]) === headingOf(item);
    say(heading, headingOf(item));
    const [bad, text] = sentence(item, now);
    node.classList.toggle('bad', bad);
    const repeatsCommand = item.command && items.find(other => other.command === item.command) !== item;
    showNote(node, repeatsCommand ? { ...item, command: undefined } : item, text, timeOf(item), proxy);
  });
}

function timeOf(note) {
  if (note.basis && note.until) return `${note.end_unknown ? 'last reported' : 'ended'} ${clock(note.until)}`;
  if (note.since) return `since ${clock(note.since)}`;
  return note.time ? `last at ${clock(note.time)}` : '';
}

const INFERRED = 'This finding is inferred: the audit log suggests it, but does not prove it.';

/** Shows a note as one sentence. The rest unfolds, and its command can be copied. */
function showNote(node, note, text, time, proxy) {
  const refusal = note.refused && `The broker refused the latest of these requests with ${note.error}.`;
  const evidence = [note.details, refusal, ...note.evidence ?? [], note.basis === 'inferred' && INFERRED].filter(Boolean);
  const advice = note.effect ? note.other_advice : note.explanation; // the effect stands beside its command
  const unfolds = evidence.length > 0 || Boolean(advice || placeOf(note));
  const command = note.command ?? note.end_command ?? '';
  const mitigation = note.effect ? `${note.effect} Command` : 'Suggested mitigation';
  const purpose = (note.command ? mitigation : 'To remove that rule') + whereToRun(proxy);
  const needs = note.needs ? `${note.needs} ` : '';
  const details = node.querySelector('details'), identity = `${note.kind} ${note.topic} ${note.client_id} ${note.since}`;
  if (node.identity !== identity) details.open = false;
  node.identity = identity;
  if (node.fields?.command.textContent !== command) fill(node, { copy: 'Copy' });
  fill(node, { time, command });
  fillSentences(node, { text: unfolds ? text : '', plain: unfolds ? '' : text + (time && ` (${time})`), advice: advice ?? '', purpose: needs + purpose });
  repeat(details.querySelector('ul'), 't-evidence', evidence, say);
  details.hidden = !unfolds;
  node.querySelector('.place').hidden = !placeOf(note);
  node.querySelector('.command').hidden = !command;
}

/** Returns the partition and the record that a click on a note opens, if there is one. */
export function placeOf(note) {
  if (note.example) return { group: note.group, ...note.example };
  return note.topic && 'partition' in note ? note : undefined;
}

const NAMES = { accept: 'Accepted', release: 'Released', reject: 'Rejected', again: 'Redelivered', lapsed: 'Lock expired', refused: 'Ack refused' };

export function rates({ group, series, errors }) {
  $('rates-of').textContent = short(group, 5) || '10 min';
  repeat($('rates'), 't-rate', Object.keys(NAMES), (node, name) => {
    const values = series[name], top = Math.max(1, ...values), last = Math.max(0, values.length - 1), svg = node.querySelector('svg');
    svg.setAttribute('viewBox', '0 0 119 24');
    svg.firstChild.setAttribute('d', `M${119 - last},24` + values.map((v, i) => `L${119 - last + i},${(24 - v / top * 22).toFixed(1)}`).join('') + 'V24Z');
    node.className = name;
    const why = name === 'refused' ? Object.entries(errors).map(([error, n]) => `${error} ${number(n)}`).join('\n') : '';
    const now = values[last] ?? 0;
    fill(node, { name: NAMES[name], now: now < 10 ? now.toFixed(1) : number(Math.round(now)), more: why });
  });
}

const METRICS = { lapsed: 'Lock expired', refused: 'Ack refused', again: 'Redelivered' };
let measure;

export function windows({ matching, late, rows }, now, query) {
  $('matching').textContent = number(matching) + (late ? `, ${number(late)} with a lock that is about to expire` : '');
  $('pager').hidden = matching <= query.size;
  $('page').textContent = `${number(query.page * query.size + 1)} to ${number(query.page * query.size + rows.length)}`;
  $('newer').disabled = !query.page;
  $('older').disabled = (query.page + 1) * query.size >= matching;
  const metric = query.sort in METRICS ? query.sort : 'lapsed';
  $('metric').textContent = METRICS[metric];
  measure = scale(rows, document.querySelector('td.strip canvas')?.box?.[0] ?? 400, measure);
  repeat($('rows'), 't-row', rows, (node, row) => {
    const held = oldest(row, now);
    fill(node, { name: `${short(row.topic, 9)}/${row.partition}`, oldest: held.age ? ago(held.age) : '', count: row[metric] ? number(row[metric]) : '' });
    node.fields.oldest.className = held.late || row.blocked ? 'late' : '';
    node.fields.name.setAttribute('aria-current', row.id === query.open);
    node.className = row.id === query.open ? 'open' : '';
    node.title = `${row.topic}/${row.partition} in group ${row.group}`;
    strip(node.querySelector('canvas'), row, now, measure);
  });
}
