// The story of one record, in the words of `ackproxy explain`.
import { clock, copy, h, lasting, plural, seconds } from './dom.js';
import { short } from './names.js';
import { prose } from './prose.js';

/** Quotes a text for a shell if necessary. The names of groups come from clients, so they can contain anything. */
const quoted = text => /^[\w.:@-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;

/** Shows the sum of deliveries that the story does not tell one by one. */
const omitted = ({ at, said: [{ lead, rest }] }) => h('li', h('p.when', h('time', clock(Date.parse(at))), h('b', lead)), h('p', prose(rest)));

/** Why a record has no story, and whether the command below can tell more. */
const ABSENCES = {
  not_delivered: () => ['This record has not been delivered to the group yet, or does not exist yet.', false],
  too_old: () => ["This record is too old for this page, or went through another proxy. To search the audit log, run:", true],
  unknown: () => ["This page has no event of this record, and cannot tell whether it was delivered. To search the audit log, run:", true],
  no_log: () => ['The history of a record needs an audit topic.', false],
  outage: () => ['The audit topic cannot be read, so this history is not available. It appears when the brokers respond again.', false],
  failed: error => [`The request for this record's history failed: ${error}. The page will try again.`, false],
};

export class Story {
  program = 'ackproxy';
  hasHistory = false;

  constructor(node) { this.node = node; }

  /** @returns {void} */
  clear() {
    this.version = this.live = null;
    this.hasHistory = false;
    this.node.replaceChildren();
  }

  /** Shows an answer of `explain`, or that there is none. Unchanged text stays, so that the user can read and copy it. */
  show(answer, { group, topic, partition, offset }, badge) {
    const version = JSON.stringify([answer.absence && [answer, group, topic, partition, offset], answer.record, answer.says, answer.missing, answer.event_count, answer.limits?.map(limit => limit.text)]);
    if (version === this.version) return;
    this.version = version;
    this.hasHistory = !answer.absence;
    this.live = null;
    const where = h('p.where', { title: topic }, `${short(topic, 12)}/${partition}/`, h('b', String(offset)));
    const here = location.host === '127.0.0.1:9464' || this.program.startsWith('kubectl ') ? '' : `--admin ${quoted(location.host)}`;
    const only = /\p{C}/u.test(group) ? '' : `--group ${quoted(group)}`;   // quotes do not stop a terminal from acting on control characters
    const words = [`${this.program} explain ${quoted(topic)}/${partition}/${offset}`, only, here].filter(Boolean);
    const code = h('code', words.map(word => [h('span', word), ' ']).flat());
    const command = h('p.command', code, h('button.copy', { onclick: event => copy(code, event.target) }, 'Copy'));
    if (answer.absence) {
      const [text, hasCommand] = (ABSENCES[answer.absence] ?? ABSENCES.unknown)(answer.error);
      return this.node.replaceChildren(where, h('p.state', text), ...hasCommand ? [command] : []);
    }
    const { says, deliveries, next, missing, coverage, event_count, unread, ...json } = answer;
    const whole = 'explain?' + new URLSearchParams({ group, topic, partition, offset });
    const open = this.node.querySelector('details')?.open;
    const brief = text => prose(text, name => deliveries.some(d => d.client_id === name) ? short(name) : name);
    this.holds = [];
    this.node.replaceChildren(...[
      where,
      h(`p.state.${answer.state}`, answer.state === 'acquired' ? ['held by client ', h('code.name', short(deliveries.at(-1).client_id))] : prose(says)),
      h('ol', deliveries.map(delivery => delivery.omitted ? omitted(delivery) : this.delivery(delivery, badge, json.proxies.length > 1)), h('li.next', h('p', brief(next)))),
      answer.limits?.length > 0 && h('div.missing', h('b', "Pauses and rate limits on this group"), answer.limits.map(limit => h('p', prose(limit.text)))),
      missing.length > 0 && h('div.missing', h('b', 'Missing from the audit log'), missing.map(text => h('p', prose(text)))),
      unread && h('p.missing', unread),
      h('p.quiet.missing', prose(coverage)),
      command,
      h('details', { open: Boolean(open) }, h('summary', 'As JSON'), h('pre', JSON.stringify(json, null, 2)),
        h('a', { href: whole, download: `${topic}-${partition}-${offset}.json` }, `Download it with ${plural(event_count, 'audit event')}`)),
    ].filter(Boolean));
    if (answer.state === 'acquired') this.live = this.holds.at(-1);
  }

  delivery({ count, at, lock_ms, held_ms, client_id, principal, address, proxy, member, said, renewals }, badge, fleet) {
    const bar = h('i'), text = h('span.num'), from = Date.parse(at), hold = { bar, text, lock: lock_ms, from, renewed: renewals > 0 };
    const brief = words => prose(words, name => name === client_id ? short(name) : name);
    this.measure(hold, held_ms);
    this.holds.push(hold);
    return h('li',
      h('p.when', h('time', clock(from)), h('b', count ? `Delivery ${count}` : 'Delivered')),
      h('p.to', member !== undefined && badge(member), h('b', { title: client_id }, short(client_id)), ' ', h('span', { title: principal }, short(principal)),
        h('br'), h('span.quiet', address || 'address not logged'), ...fleet ? [h('br'), h('span.quiet', `through proxy ${short(proxy)}`)] : []),
      lock_ms > 0 && h('div.lock', { title: 'Hold time, compared with the lock duration' }, h('span.bar', bar), text),
      said.map(({ bad, lead, rest }) => h('p', h(bad ? 'b.bad' : 'b', brief(lead)), brief(rest).map(part => part.replace?.(/(\d) (?=ms|s|min|h)/g, '$1\u00a0') ?? part))));
  }

  /** Shows how long a record was held. `left` is the rest of the lock, while a member holds the record. */
  measure({ bar, text, lock, renewed }, held, left = lock - held) {
    const used = 1 - left / lock;
    bar.style.width = `${Math.min(100, used * 100)}%`;
    bar.className = used > 0.8 && !renewed ? 'bad' : '';
    if (!held) text.textContent = `locked for ${seconds(lock)}`;
    else if (renewed) text.textContent = `held ${lasting(held)}, renewed`;
    else text.textContent = `held ${(held / 1000).toFixed(held < 9950 ? 1 : 0)}\u00a0s (lock: ${seconds(lock)})`;
  }

  /** Updates the time of the delivery that lasts. `until` is the end of its lock, which Renews move. */
  tick(now, until) {
    const hold = this.live;
    if (!hold) return;
    if (until > hold.from + hold.lock + 50) hold.renewed = true;
    this.measure(hold, now - hold.from, until ? until - now : undefined);
  }
}
