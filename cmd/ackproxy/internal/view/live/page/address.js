// The address of the page holds the view, so that it can be reloaded and sent. Anybody can write an address, so its parts are only text.

/**
 * @typedef {{ topic: string, partition: number, offset: number | null }} Place a partition, or a record in it
 * @typedef {{ group: string, search: string, place: Place | null }} View
 */

/** A topic has only the characters that Kafka allows, which also keeps it harmless in a command. */
const PLACE = /^([\w.-]{1,249})\/(\d{1,9})(?:\/(\d+))?$/;

/**
 * Reads "orders/3", "orders/3/1048", or "orders-3@1048" as Kafka's clients log it. A link from a sentence can end with its punctuation.
 * @param {string} text
 * @returns {Place | null}
 */
export function parsePlace(text) {
  const [, topic, partition, offset] = text.trim().replace(/[.;:!?)]+$/, '').replaceAll(',', '').replace(/[-/](\d+)@/, '/$1/').match(PLACE) ?? [];
  if (!topic || !Number.isSafeInteger(Number(offset ?? 0))) return null;
  return { topic, partition: Number(partition), offset: offset ? Number(offset) : null };
}

/** @type {(place: Place) => string} */
export const formatPlace = ({ topic, partition, offset }) => `${topic}/${partition}${offset === null ? '' : `/${offset}`}`;

/** @returns {View} */
export function readAddress() {
  const parameters = new URLSearchParams(location.search);
  return {
    group: parameters.get('group') ?? '',
    search: parameters.get('search') ?? '',
    place: parsePlace(parameters.get('record') ?? parameters.get('partition') ?? ''),
  };
}

/**
 * Returns the relative address of a view.
 * @param {View} view
 * @returns {string}
 */
export function addressOf({ group, search, place }) {
  const parameters = new URLSearchParams();
  if (group) parameters.set('group', group);
  if (search) parameters.set('search', search);
  if (place) parameters.set(place.offset === null ? 'partition' : 'record', formatPlace(place));
  return `?${parameters.toString().replaceAll('%2F', '/')}`;
}

/**
 * Writes a view into the address. Back returns to the view before, unless this one replaces it.
 * @param {View} view
 * @param {boolean} replaces
 * @returns {void}
 */
export function writeAddress(view, replaces) {
  const address = addressOf(view);
  if (address === addressOf(readAddress())) return;
  if (replaces) history.replaceState(null, '', address);
  else history.pushState(null, '', address);
}
