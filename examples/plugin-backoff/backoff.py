"""Delays Releases, so that a short outage does not use up the deliveries of a record."""

from datetime import timedelta

from ackproxy_plugin import Config, pb, serve

MAX_DELAY = timedelta(seconds=20)  # clients give up on a request after 30 s by default
MAX_DOUBLINGS = 20


class Backoff:
    """Delays requests that contain nothing but Releases. The delay doubles with the delivery count."""

    def __init__(self, config: Config) -> None:
        initial = config.get("initial_ms", 500)
        if type(initial) is not int or not 0 < initial <= 20_000 or set(config) - {"initial_ms"}:
            raise ValueError("the only setting is initial_ms, a whole number from 1 to 20000")
        self.initial = timedelta(milliseconds=initial)

    def decide(self, request: pb.Request) -> pb.Verdict:
        types = {ack.type for partition in request.partitions for ack in partition.ranges}
        deliveries = [delivery for partition in request.partitions for delivery in partition.acquired]
        closes_session = request.session_epoch == -1
        if types != {pb.ACKNOWLEDGE_TYPE_RELEASE} or not deliveries or closes_session:
            return pb.Verdict()
        count = max(delivery.delivery_count for delivery in deliveries)
        lock_left = min(delivery.lock_left.ToTimedelta() for delivery in deliveries)  # 0 if it is unknown
        delay = min(self.initial * 2 ** min(count - 1, MAX_DOUBLINGS), lock_left / 2, MAX_DELAY)
        if delay <= timedelta(0):
            return pb.Verdict()
        return pb.Verdict(delay_forward=delay, reason=f"backoff after delivery {count}")


if __name__ == "__main__":
    serve(Backoff, name="backoff", budget=timedelta(seconds=2))
