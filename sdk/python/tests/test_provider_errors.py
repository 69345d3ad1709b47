"""Which errors of model providers are retried, and after how long."""

import time
import unittest
from email.utils import formatdate
from types import SimpleNamespace

from prism.adapters.provider_errors import is_permanent, is_transient, retry_after, tool_step_policy


def error(cause=None, **attributes):
    raised = Exception("HTTP 503: rate limit, try again")
    raised.__cause__ = cause
    vars(raised).update(attributes)
    return raised


def verdict(raised):
    return {(True, False): "transient", (False, True): "permanent", (False, False): "unknown"}[
        is_transient(raised), is_permanent(raised)
    ]


class ProviderErrors(unittest.TestCase):
    def test_the_status_decides(self):
        for status in (408, 409, 429, 500, 529):
            self.assertEqual(verdict(error(status_code=status)), "transient")
        for status in (400, 401, 404, 422):
            self.assertEqual(verdict(error(response=SimpleNamespace(status_code=status))), "permanent")

    def test_the_message_is_ignored(self):
        self.assertEqual(verdict(error()), "unknown")

    def test_an_exhausted_quota_is_permanent_below_a_wrapper(self):
        quota = error(status_code=429, body={"error": {"code": "insufficient_quota"}})
        self.assertEqual(verdict(error(quota, status_code=429)), "permanent")

    def test_a_network_error_is_found_among_the_causes(self):
        self.assertEqual(verdict(error(error(ConnectionResetError()))), "transient")

    def test_a_cycle_of_causes_ends(self):
        raised = error()
        raised.__cause__ = raised
        self.assertEqual((verdict(raised), retry_after(raised)), ("unknown", None))

    def test_fallback_models_are_retried_when_the_first_can_recover(self):
        refused = error(status_code=400)
        limited = [error(status_code=429, retry_after=delay) for delay in (60, 5)]
        self.assertEqual(verdict(error(exceptions=(refused, refused))), "permanent")
        group = error(exceptions=(refused, *limited))
        self.assertEqual((verdict(group), retry_after(group)), ("transient", 5))

    def test_retry_after_has_three_forms(self):
        self.assertEqual(retry_after(error(error(headers={"Retry-After": "7"}))), 7)
        self.assertEqual(retry_after(error(headers={"retry-after": "2", "retry-after-ms": "1500"})), 1.5)
        response = SimpleNamespace(headers={"retry-after": formatdate(time.time() + 7200, usegmt=True)})
        self.assertAlmostEqual(retry_after(error(response=response)), 7200, delta=600)

    def test_an_invalid_retry_after_is_ignored(self):
        for value in ("soon", "nan", "inf", ""):
            self.assertIsNone(retry_after(error(headers={"retry-after": value})))
        self.assertEqual(retry_after(error(headers={"retry-after": "-3"})), 0)

    def test_a_delay_is_at_most_a_day(self):
        self.assertEqual(retry_after(error(headers={"retry-after": "1e30"})), 86400)

    def test_a_tool_is_repeated_only_if_a_policy_allows_it(self):
        attempts = [{}, {"timeout": 5}, {"on_crash": "retry"}, {"on_crash": "retry", "max_attempts": 2}]
        self.assertEqual([tool_step_policy(own)["max_attempts"] for own in attempts], [1, 1, 3, 2])
