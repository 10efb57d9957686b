"""Prints one JSON object for each documented program, with its name and its problem, which is empty if it holds."""

import os

from . import chaos, commands, configurations, fields, kubernetes, library, plugins, tour

os.umask(0o022)  # ackproxy refuses a plugin that others can write to
library.create_module()
library.check()
plugins.check()
configurations.check()
commands.check()
kubernetes.check()
outputs: fields.Outputs = {}
chaos.check(outputs)
tour.check(outputs)
fields.check(outputs)
