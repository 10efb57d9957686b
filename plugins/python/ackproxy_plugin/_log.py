"""Lines for the log of ackproxy."""

import json
import sys
import traceback


def warn(method: str, error: BaseException) -> None:
    """Logs an exception as one line, because ackproxy limits the lines of a plugin."""
    calls = " > ".join(f"{frame.filename}:{frame.lineno}" for frame in traceback.extract_tb(error.__traceback__)[1:9])
    log_warning(f"{method} raised {error!r:.400} at {calls}")


def log_warning(text: str) -> None:
    sys.stderr.write(json.dumps({"@level": "warn", "@message": text}) + "\n")
