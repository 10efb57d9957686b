"""Releases the rejected records of one topic, so that the broker delivers them again."""

from ackproxy_plugin import REJECT, Config, Traits, pb, serve


class Retry:
    """Changes Reject to Release, except at a record's last delivery."""

    traits = Traits(ack_types=[REJECT])

    def __init__(self, config: Config) -> None:
        self.topic: str = config["topic"]

    def decide(self, request: pb.Request) -> pb.Verdict:
        verdict = pb.Verdict()
        for partition in request.partitions:
            if partition.topic != self.topic:
                continue
            ack = 0  # ranges and deliveries are both sorted by offset
            for delivery in partition.acquired:
                while partition.ranges[ack].last < delivery.first:
                    ack += 1
                rejected = partition.ranges[ack].type == pb.ACKNOWLEDGE_TYPE_REJECT
                if rejected and delivery.delivery_count < request.delivery_limit.count:
                    verdict.edits.add(
                        topic_id=partition.topic_id,
                        partition=partition.index,
                        first=delivery.first,
                        last=delivery.last,
                        change=pb.ACKNOWLEDGE_TYPE_RELEASE,
                        reason=f"{self.topic} may be tried again",
                    )
        return verdict


if __name__ == "__main__":
    serve(Retry, name="retry")
