"""The records of a decision."""

from collections.abc import Callable
from contextvars import ContextVar
from functools import cached_property

from . import policy_pb2 as pb
from ._acks import Ack, acks
from ._hooks import call
from ._policy import Policy, assume_missing_limit, traits_of

type Fetch = Callable[[list[Ack]], list[pb.Record]]
"""Returns those of the records that ackproxy has."""

_READ_AHEAD = 1 << 20  # bytes


class _Reader:
    """Reads ahead among the acknowledgements of one type, because a call for each record would take too long."""

    def __init__(self, request: pb.Request, fetch: Fetch) -> None:
        self._request = request
        self._fetch = fetch
        self._known: dict[tuple[bytes, int, int], pb.Record | None] = {}
        self._count = 1

    @cached_property
    def _acks(self) -> list[Ack]:
        return list(acks(self._request))

    def read(self, ack: Ack) -> pb.Record | None:
        if _place(ack) not in self._known:
            later = [other for other in self._acks[self._acks.index(ack) :] if other.type == ack.type]
            wanted = later[: self._count]
            found = self._fetch(wanted)
            self._known.update({_place(one): None for one in wanted})
            self._known.update({_place(one): one for one in found})
            largest = max((one.ByteSize() for one in found), default=1)
            self._count = max(1, min(8 * self._count, _READ_AHEAD // largest))
        return self._known[_place(ack)]


def _place(of: Ack | pb.Record) -> tuple[bytes, int, int]:
    return of.topic_id, of.partition, of.offset


_reader: ContextVar[_Reader | None] = ContextVar("reader", default=None)


def record(ack: Ack) -> pb.Record | None:
    """Returns the record of an acknowledgement, or None if ackproxy does not have it. Use it in decide.

    An OSError says why the record cannot be read, or that the time for the decision is over.
    """
    reader = _reader.get()
    if reader is None:
        raise RuntimeError("record works only in decide, and needs the attribute traits = Traits(records=True)")
    found = reader.read(ack)
    if found and found.error:
        raise OSError(found.error)
    return found


def decide_with_records(policy: Policy, request: pb.Request, fetch: Fetch) -> pb.Verdict:
    assume_missing_limit(request)
    token = _reader.set(_Reader(request, fetch) if traits_of(policy).records else None)
    try:
        verdict = call("decide", policy.decide, request)
    finally:
        _reader.reset(token)
    return pb.Verdict() if verdict is None else verdict
