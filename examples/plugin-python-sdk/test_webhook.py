from unittest import TestCase, mock

from ackproxy_plugin import ACCEPT, REJECT
from ackproxy_plugin.sdktest import Record, Request
from webhook import Webhook


class WebhookTest(TestCase):
    def test_posts_only_applied_rejects(self):
        policy = Webhook({"url": "unused"})
        policy.post = mock.Mock()
        Request("orders", [Record(1, ACCEPT), Record(2, REJECT, key=b"k")], group="g").send(policy)
        Request("orders", [Record(3, REJECT)], broker_error=121).send(policy)
        policy.post.assert_called_once_with({"group": "g", "topic": "orders", "partition": 0, "offset": 2, "key": "k"})
