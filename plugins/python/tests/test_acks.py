"""The edits of single acknowledgements."""

from unittest import TestCase

from ackproxy_plugin import REJECT, Ack

ACK = Ack(topic_id=bytes(16), topic="orders", partition=1, offset=7, type=REJECT, delivery_count=1)


class WithholdTest(TestCase):
    def test_has_the_error_code(self):
        edit = ACK.withhold(56, "why")
        self.assertEqual((edit.partition, edit.first, edit.last), (1, 7, 7))
        self.assertEqual((edit.withhold.error_code, edit.reason), (56, "why"))

    def test_is_no_change_without_an_error_code(self):
        self.assertEqual(ACK.withhold().WhichOneof("action"), "withhold")
