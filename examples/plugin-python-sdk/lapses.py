#!/opt/ackproxy/venv/bin/python3
"""Prints the records that a consumer held when its connection closed."""

from ackproxy_plugin import Config, Traits, pb, serve


class Lapses:
    traits = Traits(lapses=True)

    def __init__(self, config: Config) -> None: ...

    def lapsed(self, lapse: pb.Lapse) -> None:
        if lapse.reason != pb.LAPSE_REASON_CONNECTION_CLOSED:
            return
        delivery = lapse.delivery
        for held in delivery.acquired:
            records = f"{delivery.topic}/{delivery.partition}/{held.first}-{held.last}"
            print(f"{delivery.group_id}: {records}, attempt {held.delivery_count} of {delivery.delivery_limit.count}")


if __name__ == "__main__":
    serve(Lapses, name="lapses")
