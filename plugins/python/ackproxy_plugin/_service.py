"""The gRPC service that ackproxy calls."""

import json
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import cast

import grpc

from . import policy_pb2 as pb
from ._decisions import Decisions
from ._hooks import call, refuse_generators
from ._log import warn
from ._policy import Config, Factory, Observer, Plugin, Policy, assume_missing_limit, check_traits, traits_of


class PolicyService:
    """Implements ackproxy.policy.v1.PolicyService for one policy."""

    _policy: Plugin  # ackproxy calls Configure first

    def __init__(self, factory: Factory, name: str, budget: timedelta | None) -> None:
        self._factory = factory
        self._description = pb.ConfigureResponse(name=name, budget=budget)
        # The factory and decide share a thread, as connections of sqlite3 need.
        self._worker = ThreadPoolExecutor(max_workers=1)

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
                "Observe": grpc.stream_stream_rpc_method_handler(
                    self._observe, pb.ObserveRequest.FromString, pb.ObserveResponse.SerializeToString
                ),
            },
        )

    def _make_policy(self, config: Config) -> Plugin:
        policy = cast(Plugin, call("the factory", self._factory, config))
        check_traits(policy)
        refuse_generators(policy)
        return policy

    def _configure(self, request: pb.ConfigureRequest, context: grpc.ServicerContext) -> pb.ConfigureResponse:
        try:
            self._policy = self._worker.submit(self._make_policy, json.loads(request.config)).result()
        except KeyError as error:
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, f"{error.args[0]} is missing")
        except (json.JSONDecodeError, UnicodeDecodeError) as error:  # ValueErrors, but about an answer or a file
            context.abort(grpc.StatusCode.UNAVAILABLE, repr(error))
        except (ValueError, TypeError) as error:
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, str(error))
        except BaseException as error:
            context.abort(grpc.StatusCode.UNAVAILABLE, repr(error))
        self._description.decides = hasattr(self._policy, "decide")  # isinstance would miss __getattr__
        traits = traits_of(self._policy)
        self._description.decides_types.extend(traits.ack_types)
        self._description.observes = isinstance(self._policy, Observer) or traits.deliveries or traits.lapses
        self._description.observes_deliveries = traits.deliveries
        self._description.observes_lapses = traits.lapses
        self._description.needs_records = traits.records
        self._description.writes_dead_letters = traits.writes_dead_letters
        return self._description

    def _decide(self, messages: Iterator[pb.DecideRequest], _: grpc.ServicerContext) -> Iterator[pb.DecideResponse]:
        return Decisions(cast(Policy, self._policy), self._worker).serve(messages)

    def _observe(self, batches: Iterator[pb.ObserveRequest], _: grpc.ServicerContext) -> Iterator[pb.ObserveResponse]:
        dropped = getattr(self._policy, "dropped", None)
        taken = 0
        confirmed = time.monotonic()
        for batch in batches:
            if batch.dropped and callable(dropped):
                call("dropped", dropped, batch.dropped)
            for outcome in batch.outcomes:
                failed = 0
                name, argument = _unpack(outcome)
                try:
                    if hook := getattr(self._policy, name, None):  # a plugin for deliveries or lapses needs no observe
                        call(name, hook, argument)
                except SystemExit as error:
                    warn(name, error)
                    return  # ackproxy then starts another process
                except BaseException as error:  # the end of the process would also cost decisions, and other outcomes
                    warn(name, error)
                    failed = 1
                taken += 1
                if failed or time.monotonic() - confirmed > 1:
                    confirmed = time.monotonic()
                    yield pb.ObserveResponse(taken=taken, failed=failed)
            yield pb.ObserveResponse(taken=taken)


def _unpack(outcome: pb.Outcome) -> tuple[str, pb.Outcome | pb.Delivery | pb.Lapse]:
    """Returns the name of the hook for an outcome, and its argument."""
    if outcome.kind == pb.OUTCOME_KIND_DELIVERY:
        assume_missing_limit(outcome.delivery)
        return "delivered", outcome.delivery
    if outcome.kind == pb.OUTCOME_KIND_LAPSE:
        assume_missing_limit(outcome.lapse.delivery)
        return "lapsed", outcome.lapse
    assume_missing_limit(outcome.request)
    return "observe", outcome
