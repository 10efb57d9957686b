"""What a plugin implements."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, Protocol, TypeAlias, runtime_checkable

from . import policy_pb2 as pb

Config: TypeAlias = dict[str, Any]
"""The setting config of the policy. It is empty if there is none."""


@runtime_checkable
class Policy(Protocol):
    """Decides about acknowledgements. Like all hooks, decide may be a coroutine, but no generator."""

    def decide(self, request: pb.Request, /) -> pb.Verdict | Awaitable[pb.Verdict | None] | None:
        """Returns the edits for a request. None or an empty verdict forwards it unchanged.

        Requests come one at a time. An exception fails this decision only, and on_failure applies to it.
        """


@runtime_checkable
class Observer(Protocol):
    """Sees the broker's answers. With a method dropped(count), it also learns how many it has missed."""

    def observe(self, outcome: pb.Outcome, /) -> Awaitable[None] | None:
        """Gets the outcomes in order, on a thread of its own. No client waits for it. An exception is logged.

        As a coroutine, it shares the event loop with an async decide, and must not block that.
        """


Factory: TypeAlias = Callable[[Config], Policy | Observer | Awaitable[Policy | Observer]]


@dataclass(frozen=True)
class Traits:
    """What a policy needs, as its attribute traits."""

    records: bool = False
    """It calls record, so ackproxy has to keep delivered records in memory."""


class UnavailableError(Exception):
    """The plugin cannot start now, although its configuration may be right. ackproxy keeps trying."""


def reads_records(policy: object) -> bool:
    traits = getattr(policy, "traits", None)
    return isinstance(traits, Traits) and traits.records
