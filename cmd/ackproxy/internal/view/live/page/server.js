// The connection to the server: a stream of messages, and single requests. The Go package live defines the data.

/** The server sends four messages a second, even if it is idle. A frozen server sends none, and leaves the connection open. */
const SILENCE_MS = 12_000;
const REQUEST_TIMEOUT_MS = 30_000;

/** Returns the response to a request, or throws an error whose message is for the user. */
async function request(path, parameters) {
  const response = await fetch(`${path}?${new URLSearchParams(parameters)}`, { signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS) })
    .catch(() => { throw new Error('ackproxy did not respond'); });
  if (!response.ok) throw new Error((await response.text()).trim().slice(0, 300) || `HTTP status ${response.status}`);
  return response;
}

/** `onMessage` also learns whether a message is the first of its stream, which has all parts. */
export function server(onMessage, onLost) {
  let stream, retry, watchdog, latestQuery;
  const expectMessage = () => setTimeout(() => { watchdog = undefined; onLost(); source.watch(latestQuery); }, SILENCE_MS);
  const disconnect = () => { clearTimeout(retry); stream?.close(); };
  const source = {
    /** Whether the latest subscription has had no message yet. */
    isWaiting: false,
    /** Subscribes to the data for the current screen. */
    watch(query) {
      disconnect();
      latestQuery = query;
      source.isWaiting = true;
      watchdog ??= expectMessage();                           // a new subscription is no sign of life
      stream = new EventSource('live?' + new URLSearchParams(query));
      stream.onmessage = event => {
        const isFirst = source.isWaiting;
        source.isWaiting = false;
        clearTimeout(watchdog);
        watchdog = expectMessage();
        onMessage(JSON.parse(event.data), isFirst);
      };
      stream.onerror = () => {
        disconnect();
        retry = setTimeout(source.watch, 1000, query);
        onLost();
      };
    },
    close() {
      disconnect();
      clearTimeout(watchdog);
      watchdog = undefined;
    },
    /** Returns the story of a record without its audit events, which can be many thousands, or else why there is none. */
    async explain(record) {
      try {
        const response = await request('explain', { ...record, events: 'none' });
        return response.status === 204 ? { absence: response.headers.get('Ackproxy-Absence') } : await response.json();
      } catch (error) {
        return { absence: 'failed', error: error.message };
      }
    },
    /** Returns the groups that have a record or a name, or else the error. */
    async search(parameters) {
      try {
        return await (await request('search', parameters)).json();
      } catch (error) {
        return { error: error.message };
      }
    },
  };
  return source;
}
