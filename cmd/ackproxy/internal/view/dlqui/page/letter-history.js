// What has happened to a job: its failures, who has replayed or discarded it, and what has become of its copy.
import { h } from './shared/dom.js';
import { href } from './address.js';
import { byUser, foreign, moment, sentence } from './text.js';

/** @import { CopyState, LetterEvent, LetterResult, LetterRow } from './types.js' */

/** @type {Record<string, string>} */
const EVENT_NAMES = { replayed: 'Replayed', retried: 'Tried again by itself', discarded: 'Discarded' };
/** @type {Record<string, string>} */
const COPY_NAMES = { failed_again: 'Failed again', done: 'Done', waiting: 'Waiting for a worker', checking: 'Checking', unknown: 'Outcome not known' };

/**
 * @param {LetterResult} letter
 * @returns {HTMLElement}
 */
export function drawHistory(letter) {
  const failures = letter.job_rounds.length > 0 ? letter.job_rounds : [letter];
  return h('section.panel', { key: 'history', id: 'history' },
    h('h2', 'History'),
    h('ol.timeline',
      failures.map((failure, index) => drawFailure(failure, index === 0 ? 'Failed' : 'Failed again', letter.id)),
      letter.events.map(drawEvent),
      letter.copies.map(drawCopy)));
}

/**
 * @param {string | undefined} time
 * @returns {HTMLElement | null}
 */
function drawTime(time) {
  return time ? h('p', h('small', moment(time))) : null;
}

/**
 * @param {LetterRow} failure
 * @param {string} name
 * @param {string} shownID
 * @returns {HTMLElement}
 */
function drawFailure(failure, name, shownID) {
  const label = failure.id === shownID ? name : h('a', { href: href({ letter: failure.id }) }, name);
  return h('li.step.is-failure', h('p', h('b', label)), drawTime(failure.time));
}

/**
 * @param {LetterEvent} event
 * @returns {HTMLElement}
 */
function drawEvent(event) {
  return h('li.step',
    h('p', h('b', event.edited ? 'Edited and replayed' : EVENT_NAMES[event.kind]), byUser(event.user)),
    drawTime(event.time),
    event.target && h('p.quiet', 'Sent to ', foreign(event.target)),
    event.note && h('blockquote', foreign(event.note)));
}

/**
 * @param {CopyState} copy
 * @returns {HTMLElement}
 */
function drawCopy(copy) {
  return h(`li.step.is-${copy.state}`,
    h('p', h('b', COPY_NAMES[copy.state])),
    h('p.quiet', sentence(copy.text)),
    copy.failed_again && h('p', h('a', { href: href({ letter: copy.failed_again }) }, 'Open the new dead letter')));
}
