"""What a plugin implements."""

from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass
from typing import Any, Protocol, runtime_checkable

from . import policy_pb2 as pb

Config = dict[str, Any]  # a "type" statement would break Config(…) in the tests of a plugin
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


class DeliveryObserver(Protocol):
    """Sees deliveries, if it has Traits(deliveries=True)."""

    def delivered(self, delivery: pb.Delivery, /) -> Awaitable[None] | None:
        """Is called like observe, and in order with it."""


class LapseObserver(Protocol):
    """Sees deliveries that end without an acknowledgement, if it has Traits(lapses=True)."""

    def lapsed(self, lapse: pb.Lapse, /) -> Awaitable[None] | None:
        """Is called like observe, and in order with it."""


type Plugin = Policy | Observer | DeliveryObserver | LapseObserver
type Factory = Callable[[Config], Plugin | Awaitable[Plugin]]


@dataclass(frozen=True)
class Traits:
    """What a policy needs, as its attribute traits."""

    records: bool = False
    """It calls record, so ackproxy has to keep delivered records in memory."""

    ack_types: Collection[pb.AcknowledgeType] = ()
    """decide gets only the requests that have one of these types, with all their acknowledgements. Empty means all."""

    deliveries: bool = False
    """Its method delivered gets each delivery."""

    lapses: bool = False
    """Its method lapsed gets each delivery that ends without an acknowledgement."""

    writes_dead_letters: bool = False
    """No Reject may pass it unseen: it runs after the other policies, and its default on_failure is respond."""


class UnavailableError(Exception):
    """The plugin cannot start now, although its configuration may be right. ackproxy keeps trying."""


def traits_of(policy: object) -> Traits:
    traits = getattr(policy, "traits", None)
    return traits if isinstance(traits, Traits) else Traits()


def check_traits(policy: object) -> None:
    """Raises a TypeError for traits that cannot work."""
    traits = traits_of(policy)
    known = pb.AcknowledgeType.values()
    if not isinstance(traits.ack_types, Collection) or any(one not in known for one in traits.ack_types):
        raise TypeError(f"Traits has ack_types={traits.ack_types!r}: write a list such as [REJECT]")
    if traits.deliveries and not hasattr(policy, "delivered"):
        raise TypeError("Traits(deliveries=True) needs a method delivered(delivery)")
    if traits.lapses and not hasattr(policy, "lapsed"):
        raise TypeError("Traits(lapses=True) needs a method lapsed(lapse)")


def assume_missing_limit(message: pb.Request | pb.Delivery) -> None:
    """Fills in Kafka's default for a limit that is not set. With 0, each attempt would be the last."""
    if not message.delivery_limit.count:
        message.delivery_limit.count = 5
        message.delivery_limit.source = pb.LIMIT_SOURCE_ASSUMED
