"""Lines for the log of ackproxy."""

import json
import sys
import traceback


def warn(method: str, error: BaseException) -> None:
    """Logs an exception as one line, because ackproxy limits the lines of a plugin."""
    calls = " > ".join(f"{frame.filename}:{frame.lineno}" for frame in traceback.extract_tb(error.__traceback__)[1:9])
    sys.stderr.write(json.dumps({"@level": "warn", "@message": f"{method} raised {error!r:.400} at {calls}"}) + "\n")
