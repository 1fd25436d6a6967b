"""The wire format of Protocol Buffers, as far as ABCI needs it. Fields are addressed by number, without a schema."""

from collections import defaultdict
from collections.abc import Callable
from io import BytesIO
from typing import Final

_VARINT, _FIXED_64, _LENGTH_DELIMITED, _FIXED_32 = 0, 1, 2, 5
_UINT_64: Final = 1 << 64

Read = Callable[[int], bytes]
"""`read(count)` returns the next `count` bytes of a stream, or fewer at its end."""


def encode_varint(number: int) -> bytes:
    """Encode an integer as a base-128 varint. A negative one is encoded in two's complement, as int64 is."""
    number %= _UINT_64
    encoded = bytearray()
    while number > 0x7F:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    encoded.append(number)
    return bytes(encoded)


def read_varint(read: Read) -> int:
    """Read one unsigned varint. Raises EOFError if the stream ends first, and ValueError if the varint is too long."""
    number = 0
    for shift in range(0, 64, 7):
        (byte,) = read_exactly(read, 1)
        number |= (byte & 0x7F) << shift
        if byte < 0x80:
            return number % _UINT_64
    raise ValueError("a varint has more than 10 bytes")


def read_exactly(read: Read, count: int) -> bytes:
    """Read `count` bytes. Raises EOFError if the stream ends first."""
    data = read(count)
    if len(data) < count:
        raise EOFError
    return data


def encode_message(*fields: tuple[int, int | bytes | str]) -> bytes:
    """Encode a message from pairs of field number and value. A nested message is given as its encoding."""
    parts = []
    for number, value in fields:
        if isinstance(value, int):
            parts += [encode_varint(number << 3 | _VARINT), encode_varint(value)]
        else:
            data = value.encode() if isinstance(value, str) else value
            parts += [encode_varint(number << 3 | _LENGTH_DELIMITED), encode_varint(len(data)), data]
    return b"".join(parts)


class Fields:
    """The fields of a decoded message. An absent field has the default value of its type."""

    def __init__(self, message: bytes) -> None:
        """Decode `message`. Raises ValueError if it is malformed."""
        self._numbers: dict[int, int] = {}
        self._strings: defaultdict[int, list[bytes]] = defaultdict(list)
        stream = BytesIO(message)
        try:
            while stream.tell() < len(message):
                number, kind = divmod(read_varint(stream.read), 8)
                if kind == _VARINT:
                    self._numbers[number] = read_varint(stream.read)
                elif kind == _LENGTH_DELIMITED:
                    self._strings[number].append(read_exactly(stream.read, read_varint(stream.read)))
                elif kind in (_FIXED_64, _FIXED_32):
                    read_exactly(stream.read, 8 if kind == _FIXED_64 else 4)
                else:
                    raise ValueError(f"a field has the unknown wire type {kind}")
        except EOFError, OverflowError:
            raise ValueError("a field is cut short") from None

    def integer(self, number: int) -> int:
        """Return the value of an int64, uint32 or bool field."""
        value = self._numbers.get(number, 0)
        return value - _UINT_64 if value >= _UINT_64 // 2 else value

    def repeated(self, number: int) -> list[bytes]:
        """Return all values of a repeated field of bytes or of encoded messages."""
        return self._strings[number]

    def data(self, number: int) -> bytes:
        """Return the value of a bytes field, or the encoding of a nested message."""
        return (self._strings[number] or [b""])[-1]

    def text(self, number: int) -> str:
        return self.data(number).decode(errors="replace")
