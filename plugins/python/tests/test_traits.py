"""What a plugin gets, by its traits."""

from unittest import TestCase

from ackproxy_plugin import ACCEPT, REJECT, RELEASE, Traits, pb
from ackproxy_plugin._service import PolicyService
from ackproxy_plugin.sdktest import Record, Request


class Recorder:
    def __init__(self, traits: Traits) -> None:
        self.traits = traits
        self.calls: list[tuple[str, int]] = []

    def decide(self, request: pb.Request) -> None:
        self.calls.append(("decide", request.delivery_limit.count))

    def delivered(self, delivery: pb.Delivery) -> None:
        self.calls.append(("delivered", delivery.delivery_limit.count))

    async def lapsed(self, lapse: pb.Lapse) -> None:
        self.calls.append(("lapsed", lapse.reason))


def configure(policy: Recorder) -> tuple[PolicyService, pb.ConfigureResponse]:
    service = PolicyService(lambda config: policy, "test", None)
    return service, service._configure(pb.ConfigureRequest(config=b"{}", offers_deliveries=True), None)


class TraitsTest(TestCase):
    def test_methods_alone_ask_for_nothing(self) -> None:
        policy = Recorder(Traits())
        self.assertEqual(configure(policy)[1], pb.ConfigureResponse(name="test", decides=True))
        with self.assertRaisesRegex(TypeError, "deliveries=True"):
            Request("orders", [Record(1)]).deliver(policy)

    def test_writer_of_dead_letters_says_so(self) -> None:
        self.assertTrue(configure(Recorder(Traits(writes_dead_letters=True)))[1].writes_dead_letters)

    def test_writer_of_dead_letters_gets_releases(self) -> None:
        for writes, calls in ((False, []), (True, [("decide", 5)])):
            policy = Recorder(Traits(ack_types=[REJECT], writes_dead_letters=writes))
            Request("orders", [Record(1, RELEASE, delivery_count=5)]).send(policy)
            self.assertEqual(policy.calls, calls)

    def test_events_need_no_observe(self) -> None:
        policy = Recorder(Traits(deliveries=True, lapses=True))
        service, declared = configure(policy)
        self.assertEqual((declared.observes, declared.observes_deliveries, declared.observes_lapses), (True,) * 3)
        outcomes = [
            pb.Outcome(kind=pb.OUTCOME_KIND_DELIVERY),
            pb.Outcome(kind=pb.OUTCOME_KIND_ACKNOWLEDGEMENT),
            pb.Outcome(kind=pb.OUTCOME_KIND_LAPSE, lapse=pb.Lapse(reason=pb.LAPSE_REASON_SESSION_CLOSED)),
        ]
        responses = list(service._observe(iter([pb.ObserveRequest(outcomes=outcomes)]), None))
        self.assertEqual((responses[-1].taken, sum(one.failed for one in responses)), (3, 0))
        self.assertEqual(policy.calls, [("delivered", 5), ("lapsed", pb.LAPSE_REASON_SESSION_CLOSED)])

    def test_other_types_skip_the_decision(self) -> None:
        policy = Recorder(Traits(ack_types=[REJECT]))
        self.assertEqual(configure(policy)[1].decides_types, [REJECT])
        Request("orders", [Record(1, ACCEPT)]).send(policy)
        Request("orders", [Record(1, ACCEPT), Record(2, REJECT)], delivery_limit=3).send(policy)
        self.assertEqual(policy.calls, [("decide", 3)])

    def test_traits_that_cannot_work(self) -> None:
        for traits in (Traits(ack_types=REJECT), Traits(ack_types=["reject"]), Traits(lapses=True)):
            with self.subTest(traits), self.assertRaisesRegex(TypeError, "Traits"):
                Request("orders", [Record(1, ACCEPT)]).send(type("Empty", (), {"traits": traits})())
