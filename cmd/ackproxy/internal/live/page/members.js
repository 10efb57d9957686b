// The groups, and the table of all their members.
import { $, ago, fill, number, plural, rate, repeat } from './dom.js';
import { short } from './names.js';
import { key } from './window.js';

/**
 * @typedef {object} Member
 * @property {number} n decides its letter and its colour
 * @property {string} member_id
 * @property {string} client_id
 * @property {string} [proxy] if there are several
 * @property {number} held
 * @property {number} oldest_ms
 * @property {boolean} late
 * @property {number} idle_ms
 * @property {Record<string, number>} rates records a second; those that are 0 are absent
 */
/** @typedef {{ group: string, members: number, held: number, worst: Member[] }} Group */
/** @typedef {{ group: string, checks: Record<string, string>, reasons: Record<string, string>, lag?: number }} Checks */
/** @typedef {{ total: number, members: number, omitted: number, rows: Group[] }} Groups */
/** @typedef {Member & { group: string, named: boolean }} Row `named` says that a finding is about the member. */
/** @typedef {{ kind: string, group?: string, proxy?: string, client_id?: string }} Note */

const QUESTIONS = ['accounted', 'succeeds', 'keeps_up'];
const RATES = ['accept', 'release', 'reject', 'lapsed', 'refused'];
/** A member without records and without events for this long is idle, and comes last. */
const IDLE_MS = 60_000;
const names = new Intl.Collator('en', { numeric: true });

/** @type {(member: Member) => boolean} */
const isIdle = member => !member.held && member.idle_ms > IDLE_MS;

/**
 * Reports whether a note is a finding about a member.
 * @param {Note} note
 * @param {string} group
 * @param {Member} member
 * @returns {boolean}
 */
function isAbout(note, group, member) {
  if (!['blocked', 'outlier'].includes(note.kind) || note.group !== group) return false;
  if (note.client_id && note.client_id !== member.client_id) return false;
  return member.proxy ? note.proxy === member.proxy : Boolean(note.client_id);
}

/**
 * Orders members by name, so that rows keep their places.
 * @param {Row} a
 * @param {Row} b
 * @returns {number}
 */
function byName(a, b) {
  return names.compare(a.group, b.group) || Number(isIdle(a)) - Number(isIdle(b)) ||
    names.compare(a.proxy ?? '', b.proxy ?? '') || names.compare(a.client_id, b.client_id) || a.n - b.n;
}

/**
 * Returns the value by which a member is sorted. High values come first.
 * @param {Member} member
 * @param {string} sort
 * @returns {number}
 */
function sortValue(member, sort) {
  return sort === 'oldest' ? member.oldest_ms : member.rates[sort] ?? 0;
}

/**
 * Shows a member in a row of the table.
 * @param {HTMLElement} node
 * @param {Row} member
 * @param {string} filter
 * @param {boolean} withGroup
 * @returns {void}
 */
function showMember(node, member, filter, withGroup) {
  const idle = isIdle(member);
  const details = [member.proxy && short(member.client_id, 10), withGroup && short(member.group, 8), idle && `idle for ${ago(member.idle_ms)}`];
  const { fields } = fill(node, {
    name: short(member.proxy ?? member.client_id, 10.5),
    details: details.filter(Boolean).join(' · '),
    held: member.held ? number(member.held) : '',
    oldest: member.oldest_ms ? ago(member.oldest_ms) : '',
  });
  for (const name of RATES) fill(node, { [name]: name in member.rates ? rate(member.rates[name]) : '' });
  fields.oldest.className = member.late ? 'late' : '';
  node.classList.toggle('idle', idle);
  node.classList.toggle('named', member.named);
  node.title = member.client_id + (member.proxy ? ` through ${member.proxy}` : '');
  node.querySelector('button')?.setAttribute('aria-pressed', String(filter === member.member_id));
  key(node.querySelector('canvas'), [0, 0, 'acquired', 1, member.n, 0]);
}

/**
 * Shows a group in the list.
 * @param {HTMLElement} node
 * @param {Group} group
 * @param {Checks | undefined} answers
 * @param {string} filter
 * @returns {void}
 */
function showGroup(node, group, answers, filter) {
  const lag = answers?.lag === undefined ? '' : `, lag ${number(answers.lag)}`;
  const members = group.members ? plural(group.members, 'member') : 'no member seen';
  const { fields } = fill(node, { name: short(group.group, 8.5), held: group.members ? `${number(group.held)} held` : '', members: members + lag });
  for (const question of QUESTIONS) {
    const answer = answers?.checks[question] ?? 'not_checked';
    fill(node, { [question]: answer.replace('_', ' ') });
    fields[question].className = answer;
    fields[question].parentNode.title = answers?.reasons[question] ?? 'The group has had no delivery in the last 10 minutes.';
  }
  node.title = group.group;
  node.querySelector('button')?.setAttribute('aria-pressed', String(filter === group.group));
}

/**
 * Shows the list of groups, and the table of members.
 * @param {Groups} all
 * @param {Checks[]} checks also of groups whose members have gone
 * @param {{ group: string }[]} troubled these come first, in this order
 * @param {Note[]} notes
 * @param {{ filter: string, group: string }} query
 * @param {string} sort "name", "oldest" or the name of a rate
 * @returns {void}
 */
export function showMembers(all, checks, troubled, notes, query, sort) {
  const answers = new Map(checks.map(one => [one.group, one]));
  const empty = checks.filter(one => !all.rows.some(row => row.group === one.group)).map(({ group }) => ({ group, members: 0, held: 0, worst: [] }));
  const urgency = new Map(troubled.map((one, i) => [one.group, troubled.length - i]));
  const groups = [...all.rows, ...empty].sort((a, b) => (urgency.get(b.group) ?? 0) - (urgency.get(a.group) ?? 0) || names.compare(a.group, b.group));
  fill($('groups-title'), { total: number(all.total + empty.length) });
  repeat($('groups'), 't-group', groups, (/** @type {HTMLElement} */ node, /** @type {Group} */ row) => showGroup(node, row, answers.get(row.group), query.group));

  const rows = all.rows.flatMap(({ group, worst }) => worst.map(member => {
    const named = notes.some(note => isAbout(note, group, member));
    return { ...member, group, named };
  }));
  rows.sort((a, b) => sortValue(b, sort) - sortValue(a, sort) || Number(b.named) - Number(a.named) || byName(a, b));
  const count = rows.length < all.members ? `${number(rows.length)} of ${number(all.members)}` : number(all.members);
  fill($('members-total'), { total: count + (all.omitted ? '; search to see the others' : '') });
  repeat($('member-rows'), 't-member', rows, (/** @type {HTMLElement} */ node, /** @type {Row} */ member) => showMember(node, member, query.filter, all.total > 1));
}
