"""The public API for application authors: `from quorbit.application import Application, FinalBlock, Reply`.

An application is a subclass of `Application`. `docs/applications.md` explains it, and `quorbit init --application`
writes one into a folder of yours. `Ledger` is the example that ships with Quorbit; `account_key`, `address_of` and
`sign_transfer` build its transactions.
"""

from quorbit.node.applications.interface import Application, Context, FinalBlock, Reply, transaction_hash
from quorbit.node.applications.ledger import Ledger, account_key, address_of, sign_transfer
from quorbit.node.user_files.file_use import watch_files

__all__ = [
    "Application",
    "Context",
    "FinalBlock",
    "Ledger",
    "Reply",
    "account_key",
    "address_of",
    "sign_transfer",
    "transaction_hash",
]

watch_files()  # a script may import the user's module itself, whose top level may go on to read data files
