// The table of the members of the selected group.
import { $, ago, fill, number, rate, repeat } from './dom.js';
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
 * @property {boolean} [removed] a rule keeps it out of the group
 * @property {number} idle_ms
 * @property {Record<string, number>} rates records a second; those that are 0 are absent
 */
/** @typedef {{ group: string, members: number, removed?: number, held: number, worst: Member[] }} Group */
/** @typedef {{ total: number, members: number, omitted: number, rows: Group[] }} Groups */
/** @typedef {Member & { group: string, named: boolean }} Row `named` says that a finding is about the member. */
/** @typedef {{ kind: string, group?: string, proxy?: string, client_id?: string }} Note */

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
  return Number(isIdle(a)) - Number(isIdle(b)) ||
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
 * @returns {void}
 */
function showMember(node, member, filter) {
  const idle = isIdle(member);
  const details = [member.proxy && short(member.client_id, 10), member.removed ? 'removed' : idle && `idle for ${ago(member.idle_ms)}`];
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
 * Shows the table.
 * @param {Groups} all
 * @param {Note[]} notes
 * @param {string} filter
 * @param {string} sort "name", "oldest" or the name of a rate
 * @returns {void}
 */
export function showMembers(all, notes, filter, sort) {
  const rows = all.rows.flatMap(({ group, worst }) => worst.map(member => {
    const named = notes.some(note => isAbout(note, group, member));
    return { ...member, group, named };
  }));
  rows.sort((a, b) => sortValue(b, sort) - sortValue(a, sort) || Number(b.named) - Number(a.named) || byName(a, b));
  const count = rows.length < all.members ? `${number(rows.length)} of ${number(all.members)}` : number(all.members);
  const removed = all.rows.reduce((sum, group) => sum + (group.removed ?? 0), 0);
  fill($('members-total'), { total: count + (removed ? ` (${number(removed)} of them removed)` : '') + (all.omitted ? '; search to see the others' : '') });
  repeat($('member-rows'), 't-member', rows, (/** @type {HTMLElement} */ node, /** @type {Row} */ member) => showMember(node, member, filter));
}
