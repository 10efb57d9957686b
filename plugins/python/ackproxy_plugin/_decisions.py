"""The stream of decisions."""

import time
from collections.abc import Iterator
from concurrent.futures import Executor
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from queue import Empty, SimpleQueue
from threading import Thread

import grpc

from . import policy_pb2 as pb
from ._acks import Ack
from ._log import warn
from ._policy import Policy
from ._records import decide_with_records


@dataclass
class _Decision:
    id: int
    request: pb.Request
    deadline: float
    chunks: SimpleQueue[pb.RecordsChunk] = field(default_factory=SimpleQueue)

    def time_left(self) -> float:
        return max(0, self.deadline - time.monotonic())


class Decisions:
    """Reads the stream while the policy decides, so that the time of each decision runs from its arrival."""

    def __init__(self, policy: Policy, worker: Executor) -> None:
        self._policy = policy
        self._worker = worker
        self._open: dict[int, _Decision] = {}
        self._answers: SimpleQueue[pb.DecideResponse | None] = SimpleQueue()

    def serve(self, messages: Iterator[pb.DecideRequest]) -> Iterator[pb.DecideResponse]:
        Thread(target=self._read, args=(messages,), daemon=True).start()
        while (answer := self._answers.get()) is not None:
            yield answer

    def _read(self, messages: Iterator[pb.DecideRequest]) -> None:
        with suppress(grpc.RpcError):  # ackproxy has ended the stream
            for message in messages:
                self._take(message)
        self._answers.put(None)

    def _take(self, message: pb.DecideRequest) -> None:
        known = self._open.get(message.id)
        if message.HasField("request"):
            deadline = time.monotonic() + message.time_left.ToNanoseconds() / 1e9
            self._open[message.id] = _Decision(message.id, message.request, deadline)
            self._worker.submit(self._decide, self._open[message.id])
        elif known and message.HasField("records"):
            known.chunks.put(message.records)
        elif known:
            known.deadline = 0
            known.chunks.put(pb.RecordsChunk(error="the decision is cancelled"))

    def _decide(self, decision: _Decision) -> None:
        try:
            if decision.time_left() > 0:
                verdict = decide_with_records(self._policy, decision.request, partial(self._fetch, decision))
                self._answers.put(pb.DecideResponse(id=decision.id, verdict=verdict))
        except SystemExit as error:
            warn("decide", error)
            self._answers.put(None)  # ackproxy then starts another process
        except BaseException as error:  # the stream also carries the decisions for all other clients
            warn("decide", error)
            self._answers.put(pb.DecideResponse(id=decision.id, error=repr(error)))
        finally:
            del self._open[decision.id]

    def _fetch(self, decision: _Decision, wanted: list[Ack]) -> list[pb.Record]:
        ranges = [
            pb.OffsetRange(topic_id=a.topic_id, partition=a.partition, first=a.offset, last=a.offset) for a in wanted
        ]
        self._answers.put(pb.DecideResponse(id=decision.id, records=pb.RecordsWanted(ranges=ranges)))
        parts = []
        with suppress(Empty):
            while decision.time_left() > 0:
                chunk = decision.chunks.get(timeout=decision.time_left())
                if chunk.error:
                    raise OSError(chunk.error)
                parts.append(chunk.data)
                if chunk.last:
                    return list(pb.Records.FromString(b"".join(parts)).records)
        raise TimeoutError("the time for the decision is over")
