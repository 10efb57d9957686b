// Shows the screen of the address, and keeps it up to date.
import { $, h } from './shared/dom.js';
import { ActionDialog } from './action-dialog.js';
import { isRunning } from './action-report.js';
import { dismiss, drawActivity } from './activity.js';
import { currentAddress, href, screenHref } from './address.js';
import { CausesScreen } from './causes.js';
import { LetterScreen } from './letter.js';
import { LettersScreen } from './letters.js';
import { describeLink, drawNotices, drawPlaceholder } from './notices.js';
import { patch } from './patch.js';
import { arrive, enterEntry, focusHeading, leaveDialogEntry } from './place.js';
import { takeSecretFromAddress } from './secret.js';
import { foreign } from './text.js';

/** @import { Address } from './address.js' */
/** @import { Condition } from './notices.js' */
/** @import { Context, Screen } from './types.js' */

/**
 * @typedef {object} View
 * @property {string} href
 * @property {Screen<unknown>} screen
 * @property {unknown} [result] the last one that has arrived
 * @property {boolean} isAnswered until then, the view before it stays in sight
 */

const IDLE_POLL_MS = 2000;
const BUSY_POLL_MS = 400;

/** @type {(id: string) => HTMLElement} */
const part = id => /** @type {HTMLElement} */ ($(id));
const searchBox = /** @type {HTMLInputElement} */ ($('search'));

/** @type {View} */
let view = { href: '', screen: new CausesScreen(), isAnswered: false };
/** @type {Condition} */
let condition = {};
let requests = 0;
let pollTimer = 0;

const dialog = new ActionDialog({
  canAct,
  canStop,
  onStarted(id) {
    location.hash = href({ ...currentAddress(), action: id });
    refresh();
  },
  onEnded: refresh,
  onClosed(action) {
    if (action?.ended_at) dismiss(action.id); // the user has read its result
    if (currentAddress().action) leaveDialogEntry(view.href);
    draw();
    if (document.activeElement === document.body) focusHeading();
  },
});

/** @returns {boolean} */
function isCurrent() {
  return !condition.error && !condition.status?.problem && !condition.status?.loading;
}

/** @returns {boolean} */
function canAct() {
  return isCurrent() && Boolean(condition.status?.can_act);
}

/**
 * A running action can be stopped while the brokers are gone, too.
 * @returns {boolean}
 */
function canStop() {
  return !condition.barrier && condition.status?.read_only === false;
}

/**
 * @param {Address} address
 * @returns {Screen<unknown>}
 */
function screenOf(address) {
  if (address.letter) return new LetterScreen(address.letter);
  return address.cause || address.search || address.state ? new LettersScreen(address) : new CausesScreen();
}

/** @returns {void} */
function followAddress() {
  takeSecretFromAddress();
  const address = currentAddress();
  const isSameScreen = screenHref(address) === view.href;
  enterEntry(isSameScreen && Boolean(address.action));

  if (!isSameScreen) {
    view = { href: screenHref(address), screen: screenOf(address), isAnswered: false };
    searchBox.value = address.search ?? '';
    part('screen').ariaBusy = 'true';
  }
  if (address.action) dialog.show(address.action);
  else dialog.close();
  refresh();
}

/** @returns {Promise<void>} */
async function refresh() {
  clearTimeout(pollTimer);
  requests++;
  const request = requests;
  const { status, result, error, barrier } = await view.screen.load();
  if (request !== requests) return;

  const barredSince = barrier && (condition.barredSince ?? new Date().toISOString());
  condition = { status: status ?? condition.status, error, barrier, barredSince };
  view.result = result ?? view.result;
  const isFirstAnswer = !view.isAnswered;
  const isTyping = document.activeElement === searchBox && searchBox.value.trim() !== currentAddress().search;
  view.isAnswered = true;
  schedulePoll();
  draw();
  if (isFirstAnswer && !isTyping) arrive();
}

/** @returns {void} */
function schedulePoll() {
  if (document.hidden) return;
  const { status } = condition;
  const isScreenBusy = view.result !== undefined && view.screen.isBusy?.(view.result);
  const isBusy = isScreenBusy || status?.loading || status?.actions.some(isRunning);
  const isFailing = condition.error || status?.problem;
  pollTimer = window.setTimeout(refresh, isBusy && !isFailing ? BUSY_POLL_MS : IDLE_POLL_MS);
}

/** @returns {void} */
function draw() {
  if (!view.isAnswered) return;
  const { status } = condition;
  const focused = document.activeElement;
  /** @type {Context | undefined} */
  const context = status && { status, isCurrent: isCurrent(), canAct: canAct(), choose: choice => dialog.prepare(choice), redraw: draw, refresh };
  const hasResult = context !== undefined && view.result !== undefined;

  drawHeader();
  document.title = hasResult ? `${view.screen.title(view.result)} · Dead letters` : 'Dead letters';
  patch(part('notices'), drawNotices(condition, hasResult));
  patch(part('screen'), [hasResult ? view.screen.draw(view.result, context) : drawPlaceholder(condition)]);
  part('screen').ariaBusy = null;
  part('screen').classList.toggle('is-old', hasResult && !isCurrent());
  patch(part('activity'), context && !condition.barrier ? drawActivity(context, canStop()) : []);
  dialog.draw();

  if (focused && !focused.isConnected && document.activeElement === document.body) focusHeading();
}

/** @returns {void} */
function drawHeader() {
  const { status } = condition;
  const [link, word] = describeLink(condition);
  document.body.dataset.link = link;
  patch(part('link'), [new Text(word)]);
  patch(part('user'), status ? [h('span', status.read_only && 'Read-only · ', foreign(status.user))] : []);
}

part('find').addEventListener('submit', event => {
  event.preventDefault();
  location.hash = href({ search: searchBox.value.trim() });
});
document.addEventListener('keydown', event => {
  const isInField = event.target instanceof Element && event.target.closest('input[type=search], textarea, dialog');
  if (event.key !== '/' || isInField || event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  searchBox.focus();
  searchBox.select();
});
document.addEventListener('visibilitychange', () => {
  if (!document.hidden) refresh();
});
addEventListener('hashchange', followAddress);
followAddress();
