from unittest import TestCase, mock

from ackproxy_plugin import pb
from ackproxy_plugin.sdktest import Record, Request
from lapses import Lapses


class LapsesTest(TestCase):
    def test_prints_only_closed_connections(self) -> None:
        request = Request("orders", [Record(7, delivery_count=2)], group="billing", delivery_limit=3)
        with mock.patch("builtins.print") as printed:
            request.lapse(Lapses({}), pb.LAPSE_REASON_SESSION_CLOSED)
            request.lapse(Lapses({}), pb.LAPSE_REASON_CONNECTION_CLOSED)
        printed.assert_called_once_with("billing: orders/0/7-7, attempt 2 of 3")
