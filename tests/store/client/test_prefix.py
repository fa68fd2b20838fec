"""Keys under another prefix."""

from __future__ import annotations

from store.client import Compare, KeyValue, Op, RangeResponse, TxnResponse
from store.client.prefix import Renaming

RENAMING = Renaming({b"/registry": b"/shop"})


def test_both_ends_of_every_range_get_the_prefix():
    def txn(prefix):
        ends = prefix + b"/pods/", prefix + b"/pods0"
        inner = Op.txn([], [Op.put(ends[0], b"/registry")], [Op.delete(*ends)])
        return Op.txn([Compare.version(ends[0], ">", 0, ends[1])], [Op.range(*ends)], [inner])

    assert RENAMING.request(txn(b"/registry")) == txn(b"/shop")


def test_a_single_key_stays_single_and_other_keys_keep_their_names():
    assert RENAMING.request(Op.range(b"/registry/a")) == Op.range(b"/shop/a")
    assert RENAMING.request(Op.delete(b"compact_rev_key")) == Op.delete(b"compact_rev_key")


def test_answers_have_the_callers_names():
    def answer(key):
        return TxnResponse(3, True, [RangeResponse(3, [KeyValue(key, b"/shop")])])

    assert RENAMING.response(answer(b"/shop/a")) == answer(b"/registry/a")
