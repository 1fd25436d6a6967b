"""Ed25519 keys and signatures (RFC 8032).

libsodium signs and verifies: it verifies in half the time of OpenSSL, and a node spends most of its CPU time on that.
`cryptography` reads and writes key files, and is imported only for that.
"""

from nacl.bindings import crypto_sign, crypto_sign_open, crypto_sign_seed_keypair, randombytes
from nacl.exceptions import CryptoError
lazy from cryptography.exceptions import UnsupportedAlgorithm
lazy from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
lazy from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)

SEED_BYTES = 32
PUBLIC_BYTES = 32
SIGNATURE_BYTES = 64


class SigningKey:
    """A private key; `public` holds the 32 bytes of its public key."""

    def __init__(self, seed: bytes) -> None:
        """Derive the key from 32 secret bytes."""
        self._seed = seed
        self.public, self._secret = crypto_sign_seed_keypair(seed)

    @classmethod
    def generate(cls) -> SigningKey:
        return cls(randombytes(SEED_BYTES))

    @classmethod
    def from_pem(cls, pem: bytes) -> SigningKey:
        """Read the key from the content of a PEM file. Raises `ValueError` unless it is an unencrypted Ed25519 key."""
        try:
            key = load_pem_private_key(pem, password=None)
        except ValueError, TypeError, UnsupportedAlgorithm:
            raise ValueError("must be a private key in PEM, without a passphrase") from None
        if not isinstance(key, Ed25519PrivateKey):
            raise ValueError("must be an Ed25519 key")
        return cls(key.private_bytes_raw())

    def pem(self) -> bytes:
        """Return the key as the content of a key file: unencrypted PKCS #8 in PEM."""
        key = Ed25519PrivateKey.from_private_bytes(self._seed)
        return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())

    def sign(self, content: bytes) -> bytes:
        """Sign the content; returns 64 bytes."""
        signed: bytes = crypto_sign(content, self._secret)
        return signed[:SIGNATURE_BYTES]


def is_signed(content: bytes, signature: bytes, public: bytes) -> bool:
    """Return True if `signature` is a valid Ed25519 signature on `content` for the key `public`."""
    if len(signature) != SIGNATURE_BYTES or len(public) != PUBLIC_BYTES:
        return False
    try:
        crypto_sign_open(signature + content, public)
    except CryptoError:
        return False
    return True
