"""Decides whether more or less of a user's metric is better: as the user states it, or as follows from a formula."""

import ast
import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from quorbit.measure.result_structs import LESS, MORE, NEITHER

_STATED: Final = re.compile(r"\s*(max|min)imi[sz]e\s+(.+)", re.DOTALL)
_OPPOSITE: Final = {MORE.which: LESS.which, LESS.which: MORE.which}


class Term(NamedTuple):
    """What is known about a part of a formula."""

    directions: frozenset[str]
    """For each metric in it, whether that metric makes "more" or "less" of the term better; "" if that is unknown."""
    sign: int
    """1 if it is never negative, -1 if it is never positive, and 0 if it may be either."""

    def times(self, sign: int) -> frozenset[str]:
        """Return the directions after multiplying the term by something of this sign."""
        if sign > 0:
            return self.directions
        return frozenset(_OPPOSITE.get(each, NEITHER.which) if sign else NEITHER.which for each in self.directions)


def split_direction(text: str) -> tuple[str, str]:
    """Split "maximise a / b" into "a / b" and "more". The direction is "" if the text states none."""
    if (found := _STATED.fullmatch(text)) is None:
        return text, NEITHER.which
    return found[2], MORE.which if found[1] == "max" else LESS.which


def derive_direction(formula: str, names: Mapping[str, Term]) -> str:
    """Return "more" or "less" if an improvement of any of its metrics moves a valid formula that way, otherwise ""."""
    directions = _analyse(ast.parse(formula.strip(), mode="eval").body, names).directions
    return min(directions) if len(directions) == 1 else NEITHER.which


def _analyse(tree: ast.expr, names: Mapping[str, Term]) -> Term:
    match tree:
        case ast.Name():
            return names[tree.id]
        case ast.UnaryOp():
            return _negate(_analyse(tree.operand, names))
        case ast.BinOp():
            return _combine(tree.op, _analyse(tree.left, names), _analyse(tree.right, names))
    return Term(frozenset(), 1)  # a number; its minus sign is an operator


def _negate(term: Term) -> Term:
    return Term(term.times(-1), -term.sign)


def _combine(operator: ast.operator, left: Term, right: Term) -> Term:
    match operator:
        case ast.Add():
            return Term(left.directions | right.directions, left.sign if left.sign == right.sign else 0)
        case ast.Sub():
            return _combine(ast.Add(), left, _negate(right))
        case ast.Mult():
            return Term(left.times(right.sign) | right.times(left.sign), left.sign * right.sign)
        case ast.Div() | ast.FloorDiv():
            reciprocal = Term(right.times(-abs(right.sign)), right.sign)
            return _combine(ast.Mult(), left, reciprocal)
    return Term(left.times(0) | right.times(0), 0)
