"""Calls the functions of a plugin, which may be coroutines."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from functools import cache
from threading import Lock, Thread

from ._log import warn
from ._policy import traits_of


def call[Argument, Result](
    name: str, hook: Callable[[Argument], Result | Awaitable[Result]], argument: Argument
) -> Result:
    """Returns the result of a hook once it has run to its end."""
    result = hook(argument)
    while inspect.isawaitable(result):  # an async decorator may return the coroutine that it wraps
        result = _wait(result)
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise _generator_error(name)
    return result


def refuse_generators(policy: object) -> None:
    """Raises a TypeError for a hook whose body would never run, before its first call."""
    names = ["decide", "observe", "dropped"]
    if traits_of(policy).deliveries:
        names.append("delivered")
    if traits_of(policy).lapses:
        names.append("lapsed")
    for name in names:
        hook = getattr(policy, name, None)
        if inspect.isgeneratorfunction(hook) or inspect.isasyncgenfunction(hook):
            raise _generator_error(name)


def _generator_error(name: str) -> TypeError:
    return TypeError(f"{name} is a generator, so its body would never run (use return instead of yield)")


def _wait[Result](awaitable: Awaitable[Result]) -> Result:
    outcome: Future[Result] = Future()

    async def run() -> None:
        try:
            outcome.set_result(await awaitable)
        except BaseException as error:  # SystemExit and CancelledError belong to the caller, too
            outcome.set_exception(error)

    with _starting:
        loop = _loop()
    asyncio.run_coroutine_threadsafe(run(), loop).result()  # the task has the caller's context, which record needs
    return outcome.result()


_starting = Lock()


@cache
def _loop() -> asyncio.AbstractEventLoop:
    """Returns the one loop of all hooks. Sessions and tasks belong to a loop, and must work between two calls."""
    loop = asyncio.new_event_loop()

    def run() -> None:
        while True:
            try:
                loop.run_forever()
            except BaseException as error:  # SystemExit in a task of the plugin must not leave the hooks waiting
                warn("a task", error)

    Thread(target=run, name="asyncio", daemon=True).start()
    return loop
