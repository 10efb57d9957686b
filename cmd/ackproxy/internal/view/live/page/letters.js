// The words for a group's open dead letters, in the list of groups and in the head.
import { number, plural } from './dom.js';

/** @typedef {{ records: number, unconfirmed?: number, oldest_ms?: number, awaiting_group?: number, scheduled?: number,
 *   next_due_ms?: number, complete: boolean, never_counted?: boolean }} OpenLetters */

/**
 * Tells whether a group has dead letters about which somebody must decide.
 * @param {OpenLetters | undefined} open
 * @returns {boolean}
 */
export function needsDecision(open) {
  return Boolean(open?.records || open?.unconfirmed);
}

/**
 * Tells whether all open dead letters are retries that go on once their group takes records again.
 * @param {OpenLetters | undefined} open
 * @returns {boolean}
 */
export function onlyAwaitsGroup(open) {
  return Boolean(open?.records && open.awaiting_group === open.records && !open.unconfirmed);
}

/**
 * Returns the number of open dead letters, with the unconfirmed ones beside it.
 * @param {OpenLetters | undefined} open
 * @param {string} [noun] what is counted, if no label says it
 * @returns {string}
 */
export function countText(open, noun) {
  if (!open || (!open.complete && !needsDecision(open))) return 'not counted';
  const count = noun ? plural(open.records, noun) : number(open.records);
  const unconfirmed = open.unconfirmed ? `, ${number(open.unconfirmed)} unconfirmed` : '';
  return `${open.complete ? '' : 'at least '}${count}${unconfirmed}`;
}

/**
 * Names the command that shows the dead letters. It is no link, because that page's address has a secret.
 * @param {OpenLetters | undefined} open
 * @param {string} program
 * @returns {string}
 */
export function readingAdvice(open, program) {
  return needsDecision(open) && !onlyAwaitsGroup(open) ? `see ${program} dlq ui` : '';
}
