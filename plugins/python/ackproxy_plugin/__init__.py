"""Write policies for ackproxy in Python. This is a complete plugin:

    from ackproxy_plugin import Config, acks, pb, serve

    class Print:
        def __init__(self, config: Config) -> None: ...

        def decide(self, request: pb.Request) -> None:
            for ack in acks(request):
                print(ack.topic, ack.offset)

    serve(Print, name="print")

pb has the messages of policy.proto. The other names are those of the Go SDK.
"""

from . import policy_pb2 as pb
from ._acks import ACCEPT, GAP, REJECT, RELEASE, RENEW, Ack, acks, applied
from ._policy import Config, DeliveryObserver, LapseObserver, Observer, Policy, Traits, UnavailableError
from ._records import record
from ._server import serve

__all__ = [
    "ACCEPT",
    "GAP",
    "REJECT",
    "RELEASE",
    "RENEW",
    "Ack",
    "Config",
    "DeliveryObserver",
    "LapseObserver",
    "Observer",
    "Policy",
    "Traits",
    "UnavailableError",
    "acks",
    "applied",
    "pb",
    "record",
    "serve",
]
