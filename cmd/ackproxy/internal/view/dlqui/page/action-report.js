// What an action will do, is doing, or has done.
import { h, number, plural } from './shared/dom.js';
import { href } from './address.js';
import { compareLines } from './diff.js';
import { forAdministrator, notice, progressBar } from './parts.js';
import { byUser, moment, revealInLines, sentence } from './text.js';

/** @import { Action, Query, Skip } from './types.js' */

const MAX_UNFOLDED_LINKS = 5;
const CONTEXT_LINES = 2;

/**
 * @param {Action} action
 * @returns {boolean}
 */
export function isRunning(action) {
  return action.phase === 'running' || action.phase === 'stopping';
}

/**
 * @param {Action} action one that has started
 * @returns {string}
 */
export function describePhase(action) {
  const noun = action.kind === 'replay' ? 'Replay' : 'Discard';
  if (action.phase !== 'done') return `${noun} ${action.phase}`;
  return action.skips?.length || action.warnings?.length ? `${noun} done, with remarks` : `${noun} done`;
}

/**
 * @param {Action} action
 * @returns {HTMLElement}
 */
export function drawProgress({ progress }) {
  // A screen reader gets the number from the bar, and is not told of each change.
  return h('div.progress',
    progressBar(progress, 'Progress'),
    h('small.num', { ariaHidden: 'true' }, `${number(progress.done)} of ${number(progress.total)}`));
}

/**
 * @param {Action} action
 * @param {Query} [query] that has chosen its dead letters
 * @returns {HTMLElement}
 */
export function drawReport(action, query) {
  const hasUnnamedSkips = action.skips?.some(skip => !skip.ids);
  const wholeList = query && hasUnnamedSkips && href({ cause: query.cause, search: query.search, state: query.state || 'all' });
  return h('div.report', { ariaLive: 'polite' },
    h('p.summary', sentence(action.summary)),
    action.phase === 'checking' && progressBar(action.progress, 'Check'),
    isRunning(action) && [drawProgress(action), h('p.quiet', 'It goes on if you close this, or the tab.')],
    action.error && notice('bad', action.error),
    (action.warnings ?? []).map(text => notice('warning', text)),
    action.edit && drawChanges(action.edit),
    (action.details ?? []).map(text => h('p.detail', sentence(text))),
    (action.skips ?? []).map(skip => drawSkip(skip, action.started_at ? 'Skipped' : 'Skips')),
    wholeList && h('p', h('a', { href: wholeList }, 'Show the dead letters with their states')),
    action.technical && forAdministrator(action.technical),
    action.started_at && h('p.started', h('small', 'Started', byUser(action.user), `, ${moment(action.started_at)}`)));
}

/**
 * @param {Skip} skip
 * @param {string} verb
 * @returns {HTMLElement}
 */
function drawSkip({ count, text, ids = [] }, verb) {
  const links = h('ul.links', ids.map(id => h('li', h('a', { href: href({ letter: id }) }, id))));
  const label = ids.length < count ? `The first ${number(ids.length)} dead letters` : 'Their dead letters';
  return h('div.skipped',
    h('p', h('b', `${verb} ${plural(count, 'job')}: `), sentence(text)),
    ids.length > MAX_UNFOLDED_LINKS ? h('details', h('summary', label), links) : ids.length > 0 && links);
}

/**
 * @param {{before: string, after: string}} edit
 * @returns {HTMLElement}
 */
function drawChanges({ before, after }) {
  const lines = compareLines(before, after);
  const isShown = lines.map((_, at) => lines.slice(Math.max(at - CONTEXT_LINES, 0), at + CONTEXT_LINES + 1).some(line => line.change !== 'same'));
  if (!isShown.includes(true)) return h('p.detail', 'The corrected value reads the same as the original.');

  const tags = { removed: 'del', added: 'ins', same: 'span' };
  const shown = lines.map(({ change, text }, at) => {
    if (isShown[at]) return h(tags[change], revealInLines(text));
    return at === 0 || isShown[at - 1] ? h('span', '…') : null;
  });
  return h('pre.changes.data', { tabIndex: 0 }, shown);
}
