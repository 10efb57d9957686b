// The dialog that takes an action from its check, through the user's confirmation, to its result.
import { $, h, plural } from './shared/dom.js';
import { describePhase, drawReport, isRunning } from './action-report.js';
import { ask } from './api.js';
import { button, notice, progressBar } from './parts.js';
import { patch } from './patch.js';

/** @import { Action, Answer, Choice } from './types.js' */

/**
 * @typedef {object} Flow One use of the dialog. A response for an earlier one changes nothing.
 * @property {Choice} [choice] missing if the action was opened by its address
 * @property {string} [id]
 * @property {Action} [action]
 * @property {string} [pollError] why the action is not up to date
 * @property {string} [refusal] why the user's last request has failed
 * @property {boolean} [isStarting]
 * @property {number} requests counts them, so that only the response to the latest is shown
 */

/**
 * @typedef {object} Host
 * @property {() => boolean} canAct
 * @property {() => boolean} canStop
 * @property {(id: string) => void} onStarted
 * @property {() => void} onEnded
 * @property {(action: Action | undefined) => void} onClosed by the user
 */

const BUSY_POLL_MS = 300;
const IDLE_POLL_MS = 2000;
const MAX_NOTE_CHARACTERS = 500;

export class ActionDialog {
  #element = /** @type {HTMLDialogElement} */ ($('action'));
  #host;
  /** @type {Flow | undefined} */
  #flow;
  #timer = 0;

  /** @param {Host} host */
  constructor(host) {
    this.#host = host;
    this.#element.addEventListener('close', () => {
      if (this.#flow && !this.#element.open) this.#leave();
    });
    this.#element.addEventListener('click', event => this.#filterClick(event), { capture: true });
    document.addEventListener('visibilitychange', () => {
      if (this.#flow && !this.#flow.isStarting) this.#schedulePoll(this.#flow);
    });
  }

  /**
   * Checks what an action would do, and asks the user.
   * @param {Choice} choice
   * @returns {Promise<void>}
   */
  async prepare(choice) {
    if (this.#element.open) return;
    this.close(); // the event of an Escape may still be on its way
    const flow = this.#open({ choice, requests: 0 });

    /** @type {Answer<Action>} */
    const { result, error } = await ask('action/prepare', choice.request);
    flow.id = result?.id;
    if (flow !== this.#flow) {
      dropUnstarted(flow);
    } else if (error && choice.onRefused) {
      this.close();
      choice.onRefused(error);
    } else {
      flow.refusal = error;
      this.#accept(flow, result);
    }
  }

  /**
   * Shows an action that has started.
   * @param {string} id
   * @returns {void}
   */
  show(id) {
    if (this.#flow?.id === id) return;
    this.close();
    const flow = this.#open({ id, requests: 0 });
    this.#poll(flow);
  }

  /**
   * Closes the dialog. An action that has started goes on.
   * @returns {void}
   */
  close() {
    if (!this.#flow) return;
    dropUnstarted(this.#flow);
    this.#flow = undefined;
    clearTimeout(this.#timer);
    this.#element.close();
    this.#element.replaceChildren();
  }

  #leave() {
    const action = this.#flow?.action;
    this.close();
    this.#host.onClosed(action);
  }

  /**
   * @param {Flow} flow
   * @returns {Flow}
   */
  #open(flow) {
    this.#flow = flow;
    this.draw();
    this.#element.showModal();
    return flow;
  }

  /** @param {MouseEvent} event */
  #filterClick(event) {
    if (!(event.target instanceof Element)) return;
    if (event.detail > 1 && event.target.closest('button')) {
      // The second half of a double click would hit the button that has taken the place of the first.
      event.preventDefault();
      event.stopPropagation();
    } else if (event.target.closest('a')?.hash === location.hash) {
      this.#leave(); // the link leads to the screen behind the dialog
    }
  }

  /**
   * @param {Flow} flow
   * @param {string} verb
   * @param {string} [note]
   * @returns {Promise<Answer<Action> | undefined>} undefined if the response has come too late
   */
  async #send(flow, verb, note) {
    clearTimeout(this.#timer);
    flow.requests++;
    const request = flow.requests;
    /** @type {Answer<Action>} */
    const answer = await ask(`action/${verb}`, { id: flow.id, note });
    return flow === this.#flow && request === flow.requests ? answer : undefined;
  }

  /** @param {Flow} flow */
  async #poll(flow) {
    const answer = await this.#send(flow, 'show');
    if (!answer) return;
    flow.pollError = answer.error;
    this.#accept(flow, answer.result);
  }

  /** @param {Flow} flow */
  async #start(flow) {
    if (flow.isStarting) return;
    const note = this.#element.querySelector('input')?.value;
    flow.isStarting = true;
    this.draw();

    const answer = await this.#send(flow, 'start', note);
    flow.isStarting = false;
    if (!answer) return;
    flow.refusal = answer.error;
    this.#accept(flow, answer.result);
  }

  /** @param {Flow} flow */
  async #stop(flow) {
    const answer = await this.#send(flow, 'stop');
    if (!answer) return;
    flow.refusal = answer.error;
    this.#accept(flow, answer.result);
  }

  /**
   * @param {Flow} flow
   * @param {Action | undefined} action
   */
  #accept(flow, action) {
    const before = flow.action;
    flow.action = action ?? before;
    const hasJustStarted = Boolean(flow.choice && action?.started_at && !before?.started_at);
    if (hasJustStarted) flow.refusal = undefined; // only the response to the start may have been lost
    this.draw();
    this.#schedulePoll(flow);
    if (!action) return;

    if (action.phase === 'ready' && before?.phase !== 'ready') this.#element.querySelector('input')?.focus();
    if (hasJustStarted) {
      flow.choice?.onStarted?.();
      this.#host.onStarted(action.id);
    }
    if (action.ended_at && !before?.ended_at) this.#host.onEnded();
  }

  /** @param {Flow} flow */
  #schedulePoll(flow) {
    clearTimeout(this.#timer);
    const { action } = flow;
    const isOver = action && ['done', 'stopped', 'failed'].includes(action.phase);
    const mayFailAgain = action?.kind === 'replay' && action.count > 0;
    if (!flow.id || (isOver && !mayFailAgain) || document.hidden) return;

    const isIdle = isOver || flow.pollError || action?.phase === 'ready';
    this.#timer = window.setTimeout(() => this.#poll(flow), isIdle ? IDLE_POLL_MS : BUSY_POLL_MS);
  }

  /** @returns {void} */
  draw() {
    const flow = this.#flow;
    if (!flow) return;

    const { action, choice } = flow;
    const error = flow.pollError ?? flow.refusal;
    const isReady = action?.phase === 'ready' && action.count > 0;
    const canStart = isReady && !flow.pollError && this.#host.canAct();
    /** @param {Event} event */
    const onsubmit = event => {
      event.preventDefault();
      if (canStart) this.#start(flow);
    };

    patch(this.#element, [h('form', { onsubmit },
      h('div.dialog-title',
        h('h2', { id: 'action-title', tabIndex: -1, autofocus: true }, titleOf(flow)),
        choice && h('p.quiet', choice.subject)),
      action ? drawReport(action, choice?.request.query) : !error && progressBar({ done: 0, total: 0 }, 'Check'),
      isReady && action.kind === 'discard' && drawNoteField(),
      h('div.refusal', { role: 'alert' },
        error && notice('bad', error),
        isReady && !canStart && !error && notice('bad', 'This cannot start until the page is up to date again.')),
      this.#drawButtons(flow, canStart))]);

    // The title gets the focus, and not another button, so that a second Enter does nothing.
    if (this.#element.open && !this.#element.contains(document.activeElement)) $('action-title')?.focus();
  }

  /**
   * @param {Flow} flow
   * @param {boolean} canStart
   * @returns {HTMLElement}
   */
  #drawButtons(flow, canStart) {
    const { action } = flow;
    const isUndecided = action ? action.phase === 'checking' || (action.phase === 'ready' && action.count > 0) : !flow.refusal && flow.choice;
    const canStop = action && isRunning(action) && this.#host.canStop();
    return h('div.buttons',
      canStart && action && h('button.button.primary', { id: 'start', ariaDisabled: flow.isStarting ? 'true' : null },
        `${action.kind === 'replay' ? 'Replay' : 'Discard'} ${plural(action.count, 'job')}`),
      canStop && button('Stop', () => this.#stop(flow), { disabled: action.phase === 'stopping' }),
      button(isUndecided && !flow.isStarting ? 'Cancel' : 'Close', () => this.#leave(), { key: 'leave' }));
  }
}

/**
 * Frees what the server keeps for an action that the user has not confirmed.
 * @param {Flow} flow
 * @returns {void}
 */
function dropUnstarted({ id, choice, action, isStarting }) {
  if (id && choice && !isStarting && !action?.started_at) ask('action/stop', { id });
}

/**
 * @param {Flow} flow
 * @returns {string}
 */
function titleOf({ action, choice }) {
  if (action?.started_at) return describePhase(action);
  if (!choice) return 'Replay or discard';
  if (choice.request.value !== undefined) return 'Replay with your correction?';
  return choice.request.kind === 'replay' ? 'Replay?' : 'Discard?';
}

/** @returns {HTMLElement} */
function drawNoteField() {
  return h('label.note',
    h('b', 'Why?'), ' ', h('small', 'The history keeps this note with your name.'),
    h('input', { id: 'note', type: 'text', required: true, maxLength: MAX_NOTE_CHARACTERS, autocomplete: 'off' }));
}
