#!/opt/ackproxy/venv/bin/python3
"""Posts each Reject that the broker has applied, with the record's key."""

import json
from urllib.request import Request, urlopen

from ackproxy_plugin import REJECT, Ack, Config, Traits, acks, applied, pb, record, serve


class Webhook:
    traits = Traits(records=True, ack_types=[REJECT])

    def __init__(self, config: Config) -> None:
        self.url: str = config["url"]
        self.keys: dict[Ack, str] = {}  # observe gets no records, so decide saves their keys

    def decide(self, request: pb.Request) -> None:  # too early to post: the broker may still refuse the Reject
        for ack in acks(request):
            if ack.type == REJECT and (found := record(ack)):
                self.keys[ack] = found.key.decode(errors="replace")
        while len(self.keys) > 100_000:
            del self.keys[next(iter(self.keys))]

    def observe(self, outcome: pb.Outcome) -> None:
        for ack in applied(outcome):
            if ack.type == REJECT:
                place = {"topic": ack.topic, "partition": ack.partition, "offset": ack.offset}
                self.post({"group": outcome.request.group_id, **place, "key": self.keys.get(ack)})

    def post(self, message: dict[str, object]) -> None:
        request = Request(self.url, json.dumps(message).encode(), {"Content-Type": "application/json"})
        try:
            urlopen(request, timeout=5).close()
        except OSError as error:
            print(f"{message['topic']}/{message['partition']}/{message['offset']} is not posted: {error}")


if __name__ == "__main__":
    serve(Webhook, name="webhook")
