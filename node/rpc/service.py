"""Connects the RPC server to a replica that runs in real time.

Requests and replies are delayed as if they crossed the simulated network from the clients' location.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, closing
from functools import partial

from quorbit.node.applications.abci import (
    CONNECT_TIMEOUT_S,
    VERSIONS,
    AbciConnection,
    AbciError,
    AbciParameters,
    AbciVersionError,
    Request,
)
from quorbit.node.applications.execution import ApplicationError
from quorbit.node.process.hosted_replica import NodeError
from quorbit.node.process.replica_runner import ReplicaRunner
from quorbit.node.rpc.http_server import listen
from quorbit.node.rpc.json_rpc import RpcError
from quorbit.node.rpc.methods import RpcMethods
from quorbit.node.rpc.settings import NOT_EXECUTED, url_of


@asynccontextmanager
async def serve_rpc(runner: ReplicaRunner) -> AsyncIterator[None]:
    """Answer RPC requests for a replica while the context is open.

    Raises `NodeError` if the replica's port is in use, and `ApplicationError` if its ABCI application does not answer.
    """
    settings, executor = runner.config.rpc, runner.executor
    assert settings is not None, "the replica is served"
    assert executor is not None, "a served replica has an application"
    methods = RpcMethods(runner.me, runner.config.endpoint, settings, executor, runner.submit)
    runner.halt = methods.halt
    async with AsyncExitStack() as stack:
        try:
            if isinstance(executor.parameters, AbciParameters):
                # The node is ready only when its application is. The connection stays open, because some servers exit
                # when their last connection closes.
                probe = stack.enter_context(closing(AbciConnection(executor.parameters.addresses[runner.me])))
                await asyncio.to_thread(probe.call_when_ready, Request.INFO, *VERSIONS)
            await stack.enter_async_context(listen(settings.port, methods.table(), partial(_travel, runner)))
        except AbciVersionError as error:
            raise ApplicationError(str(error)) from None
        except AbciError as error:
            remedy = f"it must listen there and answer within {CONNECT_TIMEOUT_S:g} s of the start"
            raise ApplicationError(f"{error}; {remedy}") from None
        except OSError as error:
            raise NodeError(f"cannot listen at {url_of(settings.port)}: {error.strerror}") from None
        yield


async def _travel(runner: ReplicaRunner, is_reply: bool) -> None:
    """Sleep for the modelled network delay of an RPC request, or of its reply if `is_reply` is True.

    Raises `RpcError` if there is no route, or if a request finds the replica down.
    """
    config = runner.config
    route = None if config.rpc is None else config.rpc.route
    if route is not None:
        delay_ns = route.delay_ns(runner.passed_ns, is_reply)
        if delay_ns is None:
            lost = "; the request was executed, and its reply is lost" if is_reply else NOT_EXECUTED
            raise RpcError(f"there is no route between {route.location} and {config.endpoint} at this time{lost}")
        await asyncio.sleep(delay_ns * config.time_scale / 1e9)
    if not is_reply and not runner.up:
        raise RpcError(f"the replica is down{NOT_EXECUTED}")
