"""Arithmetic formulas over named values, such as `epoch * 8 + slot`: those of a log line, or the metrics of a run."""

import ast
import operator
from collections.abc import Callable, Iterator, Mapping
from typing import Final

_OPERATORS: Final[Mapping[type[ast.operator], Callable[[float, float], float]]] = {
    ast.Add: operator.add,
    ast.Sub: operator.sub,
    ast.Mult: operator.mul,
    ast.Div: operator.truediv,
    ast.FloorDiv: operator.floordiv,
    ast.Mod: operator.mod,
}


class Formula:
    """A parsed arithmetic expression of names, numbers, + - * / // % and brackets."""

    def __init__(self, text: str) -> None:
        """Parse `text`. Raises ValueError with a message for the user if it is not a valid formula."""
        try:
            self._tree = ast.parse(text.strip(), mode="eval").body
            self.names = frozenset(_names(self._tree))
        except SyntaxError, ValueError, RecursionError, MemoryError:
            raise ValueError('must be names and numbers with + - * / // % and brackets, as "slot * 12"') from None

    def value(self, known: Mapping[str, str | float]) -> str | float:
        """Evaluate the formula with the variables in `known`. A formula that is a single name may return text.

        Raises ValueError if text is used in arithmetic, and ArithmeticError on division by zero or overflow.
        """
        if isinstance(self._tree, ast.Name):
            return known[self._tree.id]
        return _evaluate(self._tree, known)


def _names(tree: ast.expr) -> Iterator[str]:
    match tree:
        case ast.Name():
            yield tree.id
        case ast.Constant(value=int() | float()) if not isinstance(tree.value, bool):
            return
        case ast.UnaryOp(op=ast.USub()):
            yield from _names(tree.operand)
        case ast.BinOp() if type(tree.op) in _OPERATORS:
            yield from _names(tree.left)
            yield from _names(tree.right)
        case _:
            raise ValueError


def _evaluate(tree: ast.expr, known: Mapping[str, str | float]) -> float:
    match tree:
        case ast.Name():
            value = known[tree.id]
            if isinstance(value, str):
                raise ValueError(f'"{value}" is not a number')
            return value
        case ast.BinOp():
            return _OPERATORS[type(tree.op)](_evaluate(tree.left, known), _evaluate(tree.right, known))
        case ast.UnaryOp():
            return -_evaluate(tree.operand, known)
        case ast.Constant(value=int() | float() as number):
            return number
    raise AssertionError("checked when it was read")
