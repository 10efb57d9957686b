"""Loops over the acknowledgements of single records."""

from bisect import bisect_left
from collections.abc import Iterator
from typing import NamedTuple

from . import policy_pb2 as pb

GAP = pb.ACKNOWLEDGE_TYPE_GAP_UNSPECIFIED
ACCEPT = pb.ACKNOWLEDGE_TYPE_ACCEPT
RELEASE = pb.ACKNOWLEDGE_TYPE_RELEASE
REJECT = pb.ACKNOWLEDGE_TYPE_REJECT
RENEW = pb.ACKNOWLEDGE_TYPE_RENEW


class Ack(NamedTuple):
    """The acknowledgement of one record. topic is empty if its name is not known yet."""

    topic_id: bytes
    topic: str
    partition: int
    offset: int
    type: pb.AcknowledgeType
    delivery_count: int

    def change(self, to: pb.AcknowledgeType, reason: str = "") -> pb.Edit:
        """Returns the edit that forwards it with another type. The reason goes to the audit log."""
        return pb.Edit(
            topic_id=self.topic_id,
            partition=self.partition,
            first=self.offset,
            last=self.offset,
            change=to,
            reason=reason,
        )

    def withhold(self, error_code: int = 0, reason: str = "") -> pb.Edit:
        """Returns the edit that keeps it from the broker. The client gets the error; 0 means INVALID_RECORD_STATE."""
        return pb.Edit(
            topic_id=self.topic_id,
            partition=self.partition,
            first=self.offset,
            last=self.offset,
            withhold=pb.Withhold(error_code=error_code),
            reason=reason,
        )


def acks(request: pb.Request) -> Iterator[Ack]:
    """Yields the records that a request acknowledges, as earlier policies have left them. Use it in decide.

    It has only offsets that ackproxy has seen delivered, so a client cannot make it longer by claiming a huge range.
    """
    for partition in request.partitions:
        for asked in partition.ranges:
            yield from _delivered(partition, asked)


def applied(outcome: pb.Outcome) -> Iterator[Ack]:
    """Yields the acknowledgements for which the broker has reported no error, with the type that it got.

    Use it in observe. It has nothing of a transaction, which takes effect only at its commit.
    """
    reply = outcome.reply
    if outcome.kind != pb.OUTCOME_KIND_ACKNOWLEDGEMENT or outcome.request.carrier == pb.CARRIER_TXN_SHARE_ACKNOWLEDGE:
        return
    if reply.state != pb.REPLY_STATE_ANSWERED or reply.error_code:
        return
    codes = {(row.topic_id, row.partition): row.error_code for row in reply.partitions}
    forwarded = {
        (decided.topic_id, decided.index): [
            pb.Range(first=piece.first, last=piece.last, type=piece.forwarded)
            for piece in decided.pieces
            if not piece.withheld
        ]
        for decided in outcome.decision.partitions
    }
    for partition in outcome.request.partitions:
        key = partition.topic_id, partition.index
        if codes.get(key) == 0:
            for sent in forwarded.get(key, partition.ranges):
                yield from _delivered(partition, sent)


def _delivered(partition: pb.Partition, asked: pb.Range) -> Iterator[Ack]:
    deliveries = partition.acquired
    for index in range(bisect_left(deliveries, asked.first, key=lambda delivery: delivery.last), len(deliveries)):
        delivery = deliveries[index]
        if delivery.first > asked.last:
            return
        for offset in range(max(delivery.first, asked.first), min(delivery.last, asked.last) + 1):
            yield Ack(partition.topic_id, partition.topic, partition.index, offset, asked.type, delivery.delivery_count)
