// The connection to the server: a stream of messages, and a request for one story. The Go package live defines the data.
export function server(onMessage, onLink) {
  let stream, retry;
  const source = {
    /** Subscribes to the data for the current screen. */
    watch(query) {
      source.close();
      stream = new EventSource('live?' + new URLSearchParams(query));
      stream.onopen = () => onLink('live');
      stream.onmessage = event => onMessage(JSON.parse(event.data));
      stream.onerror = () => {
        onLink('lost');                                       // the browser reconnects by itself, unless the answer was an error
        if (stream.readyState === EventSource.CLOSED) retry = setTimeout(source.watch, 3000, query);
      };
    },
    close() { clearTimeout(retry); stream?.close(); },
    /** Returns the story of a record without its audit lines, which can be many thousands, or null if nothing is known. */
    async explain(record) {
      const answer = await fetch('explain?' + new URLSearchParams({ ...record, events: 'none' })).catch(() => ({}));
      return answer.status === 200 ? answer.json() : null;
    },
  };
  return source;
}
