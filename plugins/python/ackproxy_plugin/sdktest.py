"""Tests a policy without a proxy or a broker."""

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from . import policy_pb2 as pb
from ._acks import ACCEPT, GAP, REJECT, RENEW, Ack
from ._hooks import call
from ._policy import DeliveryObserver, LapseObserver, Observer, Policy, assume_missing_limit, check_traits, traits_of
from ._records import decide_with_records

_INVALID_RECORD_STATE = 121
_LOCK_SECONDS = 30


@dataclass
class Record:
    """A record that a member has got, and now acknowledges. deliver and lapse need no type."""

    offset: int
    type: pb.AcknowledgeType = GAP
    delivery_count: int = 1
    key: bytes | None = None
    value: bytes | None = None
    headers: Mapping[str, bytes | None] = field(default_factory=dict)


@dataclass
class Request:
    """Acknowledges records of one partition, with ascending offsets. Only observe sees broker_error."""

    topic: str
    records: Sequence[Record]
    partition: int = 0
    group: str = ""
    client_id: str = ""
    principal: str = ""
    broker_error: int = 0
    delivery_limit: int = 0
    """The group's limit, as the brokers report it. With 0, the default is assumed."""

    def send(self, policy: Policy | Observer) -> list[pb.Piece]:
        """Asks the policy about the request, and then shows it the outcome.

        The result has a piece for each record, which says what the broker gets. An invalid edit raises ValueError.
        """
        check_traits(policy)
        request = self._message()
        verdict = pb.Verdict()
        if isinstance(policy, Policy) and _wants(policy, request):
            verdict.CopyFrom(decide_with_records(policy, request, self._fetch))
        pieces = [pb.Piece(first=r.offset, last=r.offset, asked=r.type, forwarded=r.type) for r in self.records]
        for edit in verdict.edits:
            _check(edit, request)
            if (edit.topic_id, edit.partition) == (self._topic_id(), self.partition):
                for piece in pieces:
                    _apply(edit, piece, edit.reason or verdict.reason)
        if isinstance(policy, Observer):
            call("observe", policy.observe, self._outcome(request, verdict, pieces))
        return pieces

    def deliver(self, observer: DeliveryObserver) -> None:
        """Shows the observer the delivery of the records. Raises a TypeError unless it has asked for deliveries."""
        if not traits_of(observer).deliveries:
            raise TypeError("the observer needs the attribute traits = Traits(deliveries=True)")
        call("delivered", observer.delivered, self._delivery())

    def lapse(self, observer: LapseObserver, reason: pb.LapseReason) -> None:
        """Ends the delivery without an acknowledgement. Raises a TypeError unless the observer has asked for lapses."""
        if not traits_of(observer).lapses:
            raise TypeError("the observer needs the attribute traits = Traits(lapses=True)")
        held_seconds = _LOCK_SECONDS if reason == pb.LAPSE_REASON_LOCK_EXPIRED else 0
        lapse = pb.Lapse(delivery=self._delivery(held_seconds), reason=reason)
        lapse.noticed.GetCurrentTime()
        call("lapsed", observer.lapsed, lapse)

    def _topic_id(self) -> bytes:
        return hashlib.sha256(self.topic.encode()).digest()[:16]

    def _delivery(self, held_seconds: int = 0) -> pb.Delivery:
        delivery = pb.Delivery(
            principal=pb.Principal(name=self.principal),
            client_id=self.client_id,
            group_id=self.group,
            member_id="member",
            topic_id=self._topic_id(),
            topic=self.topic,
            partition=self.partition,
            delivery_limit=pb.DeliveryLimit(count=self.delivery_limit, source=pb.LIMIT_SOURCE_BROKER),
        )
        assume_missing_limit(delivery)
        previous = -1
        for index, r in enumerate(self.records):
            if r.offset <= previous:
                raise ValueError(f"records[{index}] needs a higher offset than the one before")
            previous = r.offset
            acquired = delivery.acquired.add(first=r.offset, last=r.offset, delivery_count=r.delivery_count, dense=True)
            acquired.acquired.GetCurrentTime()
            acquired.acquired.seconds -= held_seconds
            acquired.lock.FromSeconds(_LOCK_SECONDS)
            acquired.lock_left.FromSeconds(_LOCK_SECONDS - held_seconds)
        return delivery

    def _message(self) -> pb.Request:
        delivery = self._delivery()
        partition = pb.Partition(
            topic_id=self._topic_id(), topic=self.topic, index=self.partition, acquired=delivery.acquired
        )
        for index, r in enumerate(self.records):
            if not ACCEPT <= r.type <= RENEW:
                raise ValueError(f"records[{index}] needs a type such as REJECT")
            partition.ranges.add(first=r.offset, last=r.offset, type=r.type)
        return pb.Request(
            principal=pb.Principal(name=self.principal),
            client_id=self.client_id,
            carrier=pb.CARRIER_SHARE_ACKNOWLEDGE,
            group_id=self.group,
            member_id="member",
            session_epoch=1,
            renew_ack=any(r.type == RENEW for r in self.records),
            partitions=[partition],
            delivery_limit=delivery.delivery_limit,
        )

    def _fetch(self, _: list[Ack]) -> list[pb.Record]:
        return [
            pb.Record(
                topic_id=self._topic_id(),
                partition=self.partition,
                offset=r.offset,
                key=r.key,
                value=r.value,
                headers=[pb.RecordHeader(key=name.encode(), value=value) for name, value in r.headers.items()],
            )
            for r in self.records
        ]

    def _outcome(self, request: pb.Request, verdict: pb.Verdict, pieces: list[pb.Piece]) -> pb.Outcome:
        outcome = pb.Outcome(kind=pb.OUTCOME_KIND_ACKNOWLEDGEMENT, request=request)
        outcome.request.partitions[0].ClearField("ranges")  # ackproxy sends them only in the decision
        outcome.decision.partitions.add(
            topic_id=self._topic_id(), topic=self.topic, index=self.partition, pieces=pieces
        )
        outcome.decision.close = verdict.close
        if verdict.close == pb.CLOSE_BEFORE:
            outcome.reply.state = pb.REPLY_STATE_LOST
            return outcome
        outcome.reply.state = pb.REPLY_STATE_ANSWERED
        outcome.reply.partitions.add(topic_id=self._topic_id(), partition=self.partition, error_code=self.broker_error)
        return outcome


def _wants(policy: object, request: pb.Request) -> bool:
    """Reports whether a request has a type that the policy decides. ackproxy sends no others."""
    traits = traits_of(policy)
    types = list(traits.ack_types)
    if types and traits.writes_dead_letters:  # ackproxy adds Releases at the delivery limit
        types.append(pb.ACKNOWLEDGE_TYPE_RELEASE)
    return not types or any(acked.type in types for partition in request.partitions for acked in partition.ranges)


def _check(edit: pb.Edit, request: pb.Request) -> None:
    if edit.first > edit.last or len(edit.topic_id) != 16 or edit.WhichOneof("action") is None:
        raise ValueError(f"an edit needs a topic_id, a range of offsets, and change or withhold: {edit}")
    if edit.HasField("change") and edit.change == GAP and not edit.reason:
        raise ValueError("a change to GAP archives the records, so its edit needs a reason")
    if not GAP <= edit.change <= (RENEW if request.renew_ack else REJECT):
        raise ValueError(f"the request cannot carry the type {edit.change}")


def _apply(edit: pb.Edit, piece: pb.Piece, reason: str) -> None:
    if piece.withheld or not edit.first <= piece.first <= edit.last:
        return
    piece.reason = reason
    if edit.HasField("withhold"):
        piece.withheld = True
        piece.error_code = edit.withhold.error_code or _INVALID_RECORD_STATE
    else:
        piece.forwarded = edit.change
