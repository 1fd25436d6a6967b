"""Keeps the handlers of `logging` apart when the user's modules are imported anew.

Loggers belong to the process. So each import adds its handlers to those of the earlier ones, and may close them.
"""

import logging
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from threading import get_ident


@contextmanager
def logging_once() -> Iterator[None]:
    """Let a handler that the `with` block adds again stand in for the earlier one, so that no line is written twice.

    At the end it is removed.
    """
    earlier = _list_handlers()

    def find_copies(logger: logging.Logger, handler: logging.Handler) -> list[logging.Handler]:
        added = (each for each in logger.handlers if each not in earlier[logger])
        return [each for each in added if _destination(each) == _destination(handler)]

    def is_alone(logger: logging.Logger, handler: logging.Handler, record: logging.LogRecord) -> bool:
        return not find_copies(logger, handler)

    pairs = [(logger, handler) for logger, handlers in earlier.items() for handler in handlers]
    with ExitStack() as afterwards:
        for logger, handler in pairs:
            _add_filter(afterwards, handler, partial(is_alone, logger, handler))
        try:
            yield
        finally:
            for logger, handler in pairs:
                if handler in logger.handlers:
                    for each in find_copies(logger, handler):
                        _drop(logger, each)


@contextmanager
def muting_handlers() -> Iterator[None]:
    """Keep this thread's records from the present handlers during the `with` block, and then restore those.

    The handlers that the block adds are removed, unless they belong to a library that it is the first to import.
    """
    earlier, thread, loaded = _list_handlers(), get_ident(), set(sys.modules)
    with logging_once(), ExitStack() as afterwards:
        for handler in {*handlers for handlers in earlier.values()}:
            _add_filter(afterwards, handler, lambda record: record.thread != thread)
            if "close" not in vars(handler):  # `basicConfig(force=True)` and `dictConfig` close all handlers
                vars(handler)["close"] = handler.flush
                afterwards.callback(delattr, handler, "close")
        try:
            yield
        finally:
            libraries = sys.modules.keys() - loaded
            for logger in _list_handlers():
                if logger.name.partition(".")[0] not in libraries:
                    _reset(logger, earlier.get(logger, []))


@contextmanager
def keeping_loggers_enabled() -> Iterator[None]:
    """Undo that `dictConfig` and `fileConfig` disable all loggers that exist, such as those of an earlier import."""
    enabled = [logger for logger in _list_handlers() if not logger.disabled]
    try:
        yield
    finally:
        for logger in enabled:
            logger.disabled = False


def _list_handlers() -> dict[logging.Logger, list[logging.Handler]]:
    loggers = (logging.root, *logging.root.manager.loggerDict.copy().values())
    return {each: [*each.handlers] for each in loggers if isinstance(each, logging.Logger)}


def _destination(handler: logging.Handler) -> tuple[str, object]:
    """Return what two imports' handlers share. A class of the user's is a new one each time."""
    file = getattr(handler, "baseFilename", None) or getattr(getattr(handler, "stream", None), "name", None)
    return type(handler).__qualname__, file


def _add_filter(afterwards: ExitStack, handler: logging.Handler, passes: Callable[[logging.LogRecord], bool]) -> None:
    handler.addFilter(passes)
    afterwards.callback(handler.removeFilter, passes)


def _reset(logger: logging.Logger, handlers: list[logging.Handler]) -> None:
    for added in [each for each in logger.handlers if each not in handlers]:
        _drop(logger, added)
    logger.handlers = [*handlers]


def _drop(logger: logging.Logger, handler: logging.Handler) -> None:
    logger.removeHandler(handler)
    handler.close()
