"""Write policies for ackproxy in Python. This is a complete plugin:

    from ackproxy_plugin import Config, pb, serve

    class Forward:
        def __init__(self, config: Config) -> None: ...

        def decide(self, request: pb.Request) -> pb.Verdict:
            return pb.Verdict()

    serve(Forward, name="forward")

pb has the messages of policy.proto.
"""

from . import policy_pb2 as pb
from ._server import serve
from ._service import Config, Policy

__all__ = ["Config", "Policy", "pb", "serve"]
