"""Hooks that are coroutines or generators."""

import asyncio
from unittest import TestCase

from ackproxy_plugin import REJECT, RELEASE, Traits, acks, pb, record
from ackproxy_plugin._service import PolicyService
from ackproxy_plugin.sdktest import Record, Request

REQUEST = Request("orders", [Record(1, REJECT, key=b"k")])


class Waiting:
    traits = Traits(records=True)

    def __init__(self, config=None):
        self.calls = []

    async def decide(self, request):
        await asyncio.sleep(0)
        return pb.Verdict(edits=[ack.change(RELEASE, record(ack).key.decode()) for ack in acks(request)])

    async def observe(self, outcome):
        self.calls.append("observe")

    async def dropped(self, count):
        self.calls.append(count)


def generator(*_):
    yield


async def async_generator(*_):
    yield


class HooksTest(TestCase):
    def test_coroutines_run_and_read_records(self):
        policy = Waiting()
        (piece,) = REQUEST.send(policy)
        self.assertEqual((piece.forwarded, piece.reason, policy.calls), (RELEASE, "k", ["observe"]))

    def test_dropped_may_be_a_coroutine(self):
        policy = Waiting()
        service = PolicyService(lambda config: policy, "test", None)
        service._configure(pb.ConfigureRequest(config=b"{}"), None)
        list(service._observe(iter([pb.ObserveRequest(dropped=3)]), None))
        self.assertEqual(policy.calls, [3])

    def test_generators_are_refused_also_behind_a_decorator(self):
        for name in ("decide", "observe"):
            for hook in (generator, async_generator, lambda *_: generator(), lambda *_: async_generator()):
                with self.subTest(name=name, hook=hook), self.assertRaisesRegex(TypeError, f"{name} is a generator"):
                    REQUEST.send(type("Yielding", (), {name: hook})())
