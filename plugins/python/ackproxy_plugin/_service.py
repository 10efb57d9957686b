"""The gRPC service that ackproxy calls."""

import json
import traceback
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Any, Protocol, TypeAlias

import grpc

from . import policy_pb2 as pb

Config: TypeAlias = dict[str, Any]
"""The setting config of the policy. It is empty if there is none."""


class Policy(Protocol):
    """Decides about acknowledgements."""

    def decide(self, request: pb.Request, /) -> pb.Verdict | None:
        """Returns the edits for a request. None or an empty verdict forwards it unchanged.

        Requests come one at a time. An exception fails this decision only, and on_failure applies to it.
        """


class PolicyService:
    """Implements ackproxy.policy.v1.PolicyService for one policy."""

    _policy: Policy  # ackproxy calls Configure first

    def __init__(self, factory: Callable[[Config], Policy], name: str, budget: timedelta | None) -> None:
        self._factory = factory
        self._description = pb.ConfigureResponse(name=name, decides=True, budget=budget)

    def handler(self) -> grpc.GenericRpcHandler:
        """Returns the methods, for a gRPC server."""
        return grpc.method_handlers_generic_handler(
            "ackproxy.policy.v1.PolicyService",
            {
                "Configure": grpc.unary_unary_rpc_method_handler(
                    self._configure, pb.ConfigureRequest.FromString, pb.ConfigureResponse.SerializeToString
                ),
                "Decide": grpc.stream_stream_rpc_method_handler(
                    self._decide, pb.DecideRequest.FromString, pb.DecideResponse.SerializeToString
                ),
            },
        )

    def _configure(self, request: pb.ConfigureRequest, context: grpc.ServicerContext) -> pb.ConfigureResponse:
        try:
            self._policy = self._factory(json.loads(request.config))
        except KeyError as error:
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, f"{error.args[0]} is missing")
        except (ValueError, TypeError) as error:
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, str(error))
        return self._description

    def _decide(self, messages: Iterator[pb.DecideRequest], _: grpc.ServicerContext) -> Iterator[pb.DecideResponse]:
        for message in messages:
            if not message.HasField("request"):  # cancels a decision that is already answered
                continue
            try:
                verdict = self._policy.decide(message.request)
                answer = pb.DecideResponse(id=message.id, verdict=pb.Verdict() if verdict is None else verdict)
            except Exception as error:  # the stream also carries the decisions for all other clients
                traceback.print_exc()
                answer = pb.DecideResponse(id=message.id, error=repr(error))
            yield answer
