// The actions of all users that run or have just ended, at the foot of each screen.
import { h } from './shared/dom.js';
import { describePhase, drawProgress, isRunning } from './action-report.js';
import { currentAddress, href } from './address.js';
import { ask } from './api.js';
import { button } from './parts.js';
import { byUser, sentence } from './text.js';

/** @import { Action, Context } from './types.js' */

const STORAGE_KEY = 'ackproxy-dlq-dismissed';
// The server lists fewer actions than this.
const MAX_DISMISSED = 50;
const MAX_SHOWN_ENDED = 2;

/** @type {string[]} For a browser that stores nothing. */
let unstored = [];

/** @returns {string[]} */
function dismissedIDs() {
  try {
    return localStorage.getItem(STORAGE_KEY)?.split(' ') ?? unstored;
  } catch {
    return unstored;
  }
}

/**
 * Hides an ended action in all tabs of this browser.
 * @param {string} id
 * @returns {void}
 */
export function dismiss(id) {
  const ids = [...dismissedIDs(), id].slice(-MAX_DISMISSED);
  try {
    localStorage.setItem(STORAGE_KEY, ids.join(' '));
  } catch {
    unstored = ids;
  }
}

/**
 * @param {Context} context
 * @param {boolean} canStop
 * @returns {HTMLElement[]}
 */
export function drawActivity(context, canStop) {
  const { actions } = context.status;
  const dismissed = dismissedIDs();
  const ended = actions.filter(action => !isRunning(action) && !dismissed.includes(action.id));
  const shown = [...ended.slice(0, MAX_SHOWN_ENDED), ...actions.filter(isRunning)];
  return shown.map(action => drawAction(action, context, canStop));
}

/**
 * @param {Action} action
 * @param {Context} context
 * @param {boolean} canStop
 * @returns {HTMLElement}
 */
function drawAction(action, context, canStop) {
  const stop = async () => {
    await ask('action/stop', { id: action.id });
    context.refresh();
  };
  const hide = () => {
    dismiss(action.id);
    context.redraw();
  };
  return h(`div.activity.is-${action.phase}`, { key: action.id },
    h('p',
      h('a', { href: href({ ...currentAddress(), action: action.id }) }, describePhase(action)), ' ',
      h('span.quiet', sentence(action.summary), action.user && [' Started', ...byUser(action.user), '.'])),
    isRunning(action) && drawProgress(action),
    action.phase === 'running' && canStop && button('Stop', stop),
    !isRunning(action) && button('Dismiss', hide));
}
