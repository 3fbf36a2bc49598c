"""Entry point of ``dsdbd``: parses the command line and runs the command.

The daemon's modules are imported only to start a node, because importing them takes longer than any other command.
The configuration modules are imported after the signal handlers are installed.
"""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Sequence
from pathlib import Path

from dsdbd.errors import ConfigError, DSDBError, StartError, UsageError
from dsdbd.startup.imports import quick_imports
from dsdbd.system.process.interpreter import TOOLS_MODULE, module_command, module_environment
from dsdbd.system.process.output import write_output
from dsdbd.system.process.processor import guard_libraries, processor_problem
from dsdbd.system.process.signals import exit_on_termination, ignore_meaningless_signals
from dsdbd.text.typed_text import normalize_args

_TOOL_COMMANDS = frozenset({"backup", "restore", "import", "report", "doctor"})


def main() -> int:
    """Run ``dsdbd`` and return the exit code. Expected errors are printed without a traceback."""
    args = normalize_args(sys.argv[1:])
    runs_node = not args or args[0] == "run" or args[0].startswith("-")
    if runs_node:
        exit_on_termination()
    # SIGHUP reloads the configuration of a node, but the handler exists only once the node has started.
    ignore_meaningless_signals(and_hangup=runs_node)
    if args and args[0] in _TOOL_COMMANDS:
        os.execve(sys.executable, [*module_command(TOOLS_MODULE), *args], module_environment())  # noqa: S606
    exit_code = _dispatch(args)
    if threading.active_count() > 1:
        # Do not wait for threads that are running a long query or replaying the WAL. All acknowledged points are
        # already on disk.
        sys.stderr.flush()
        os._exit(exit_code)
    return exit_code


def _dispatch(args: Sequence[str]) -> int:
    from dsdbd.config import load_config
    from dsdbd.config.processes import process_count, stored_processes
    from dsdbd.startup import allocators, command_line
    from dsdbd.system.installation.service_settings import lost_settings
    from dsdbd.system.memory.memory_budget import require_minimum_memory
    from dsdbd.system.process import service_manager

    try:
        invocation = command_line.with_discovered_config(command_line.parse(args), os.environ)
        guard_libraries()
        match invocation.command:
            case command_line.Command.HELP:
                write_output(command_line.HELP)
            case command_line.Command.VERSION:
                branch, commit = command_line.source_state(Path(__file__).parents[1])
                write_output(command_line.version_text(branch, commit) + "\n")
            case command_line.Command.CONFIG:
                text, warnings = command_line.run_config(invocation, os.environ)
                sys.stderr.write(warnings)
                write_output(text)
            case command_line.Command.RECOVER:
                with quick_imports():
                    from dsdbd.startup import recover
                return recover.run(invocation, os.environ)
            case command_line.Command.DETACH:
                with quick_imports():
                    from dsdbd.startup import detach
                return detach.run(invocation, os.environ)
            case command_line.Command.RUN:
                if problem := processor_problem():
                    raise ConfigError(problem)
                require_minimum_memory()
                config = load_config(invocation.config_path, os.environ, invocation.flags)
                if (count := process_count(config)) > 1 or stored_processes(config):
                    from dsdbd.supervisor import service

                    return service.run(invocation, config, count)
                allocators.configure(config.data.max_memory_bytes)
                with quick_imports():
                    from dsdbd import node
                return node.run(invocation, config)
    except UsageError as error:
        sys.stderr.write("\n".join((*lost_settings(os.environ), error.message)) + "\n")
        return error.exit_code
    except StartError as error:
        service_manager.explain(error.message, os.environ)
        return error.exit_code
    except DSDBError as error:
        service_manager.explain(error.message, os.environ)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
