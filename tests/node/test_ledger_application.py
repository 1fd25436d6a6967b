"""The example ledger: signatures, balances, nonces in any order, and its state root."""

import tracemalloc
from itertools import permutations
from random import Random

import pytest

from quorbit.application import Context, FinalBlock, Ledger, account_key, address_of, sign_transfer
from quorbit.node.applications.ledger import NONCE_WINDOW, LedgerParameters


def ledger():
    return Ledger(Context(LedgerParameters(balance=100), clients=1))


def pay(amount, nonce, sender="alice", recipient="bob"):
    return sign_transfer(account_key(sender), address_of(recipient), amount, nonce)


def codes(application, *transactions):
    return [reply.code for reply in application.apply(FinalBlock(1, 1, transactions))]


def balances(application, *names):
    return [int(application.query("balance", name.encode()).data) for name in names]


def test_a_transfer_moves_money_and_a_check_does_not():
    book = ledger()
    before = book.state_root()
    assert book.check(pay(30, 0)).code == 0
    assert book.state_root() == before
    assert codes(book, pay(30, 0), pay(5, 1, recipient="dave"), pay(65, 2, recipient="alice")) == [0, 0, 0]
    assert balances(book, "alice", "bob", "dave", address_of("dave").hex(), "erin") == [65, 130, 5, 5, 0]
    assert book.query("nonce", b"alice").data == b"3"
    assert book.state_root() != before


@pytest.mark.parametrize(
    ("transaction", "code"),
    [
        (b"", 1),
        (pay(1, 0)[:-1], 1),
        (pay(0, 0), 1),
        (pay(1, 0)[:-64] + pay(2, 0)[-64:], 2),
        (pay(1, 0) + bytes(2000), 2),
        (bytes(144), 2),
        (pay(101, 0), 4),
        (pay(1, 0, sender="erin"), 4),
    ],
    ids=["empty", "short", "no amount", "other signature", "padded", "zeros", "overdraft", "no account"],
)
def test_an_invalid_transfer_changes_nothing(transaction, code):
    book = ledger()
    assert (book.check(transaction).code, codes(book, transaction)) == (code, [code])
    assert (book.state_root(), book.snapshot()) == (ledger().state_root(), ledger().snapshot())


def test_nonces_are_valid_once_and_in_any_order():
    roots = set()
    for order in permutations((0, 1, 5)):
        book = ledger()
        assert codes(book, *(pay(1, nonce) for nonce in order)) == [0, 0, 0]
        assert codes(book, *(pay(2, nonce) for nonce in order)) == [3, 3, 3]
        roots.add(book.state_root())
    assert len(roots) == 1


def test_a_nonce_expires_at_the_edge_of_the_window():
    assert codes(ledger(), pay(1, NONCE_WINDOW), pay(1, 0), pay(1, 1), pay(2, 1)) == [0, 3, 0, 3]
    assert codes(ledger(), pay(1, 0), pay(1, 2**64 - 1), pay(1, 0), pay(1, 2**64 - 2)) == [0, 0, 3, 0]


def test_a_generated_transfer_is_valid_and_has_the_requested_size():
    small, large = (
        Ledger.generate(LedgerParameters(), 0, number, size, Random(1)) for number, size in ((0, 1), (1, 2000))
    )
    assert (len(small), len(large)) == (144, 2000)
    assert codes(ledger(), small, large) == [0, 0]


def test_unknown_queries_get_an_error_and_any_bytes_name_an_account():
    assert ledger().query("balances", b"alice").code == ledger().query("balance", b"").code == 5
    assert ledger().query("/balance", b"\xff").data == b"0"


def test_queries_for_long_names_leave_no_copies_in_memory():
    application = ledger()
    tracemalloc.start()
    try:
        assert balances(application, *(f"{number:100000}" for number in range(10))) == [0] * 10
        assert tracemalloc.get_traced_memory()[0] < 100_000
    finally:
        tracemalloc.stop()
