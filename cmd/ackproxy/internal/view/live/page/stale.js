// A fact is current only while its source is. This says whether the page's facts are, and since when they are not.
import { $, ago, clock, fill } from './dom.js';

/**
 * @typedef {'connecting' | 'live' | 'lost' | 'frozen'} Connection
 * @typedef {{ time?: number, behind?: number, outage?: { since?: number, catching_up?: boolean, unreached?: string } }} State
 */

/**
 * Returns the time of the last message if the server is not being heard, and otherwise 0.
 * @param {Connection} connection
 * @param {State} state
 * @returns {number}
 */
export function unheardSince(connection, { time = 0 }) {
  return connection === 'lost' || connection === 'connecting' ? time : 0;
}

/**
 * Returns the kind of the status in the header, and its words.
 * @param {Connection} connection
 * @param {State} state
 * @returns {[string, string]}
 */
function statusOf(connection, { time, behind, outage = {} }) {
  if (connection === 'connecting') return [connection, 'Connecting'];
  if (connection === 'lost') return [connection, time ? `Connection lost at ${clock(time)}. Trying again.` : 'No connection. Trying again.'];
  if (connection === 'frozen') return [connection, `Frozen at ${clock(time)}`];
  if (outage.unreached) return ['outage', 'No data yet'];
  if (outage.catching_up) return ['behind', 'Catching up'];
  if (outage.since) return ['outage', `No data since ${clock(outage.since)}`];
  return behind ? ['behind', `Behind by ${ago(behind * 1000)}`] : [connection, 'Live'];
}

/**
 * Shows the status in the header, and a banner if the page is not current.
 * @param {Connection} connection
 * @param {State} state
 * @returns {void}
 */
export function showStatus(connection, state) {
  const [kind, text] = statusOf(connection, state);
  document.body.dataset.link = kind;
  fill($('link'), { text });

  let banner = '';
  if (connection === 'lost' && state.time) {
    banner = `Not current: no response from ackproxy since ${clock(state.time)}. The page shows the state at that time.`;
  } else if (kind === 'outage' && state.outage?.unreached) {
    banner = `No data yet: ${state.outage.unreached.replace(/\.$/, '')}. The page keeps trying.`;
  } else if (kind === 'outage') {
    banner = `Not current: an outage began at about ${clock(state.outage?.since)}. The page shows the records and members of that time.`;
  }
  fill($('stale'), { text: banner });
}
