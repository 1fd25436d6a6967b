"""Entry point of the `quorbit` command and of `python -m quorbit`.

It installs the Ctrl-C handling before importing anything else, so that an interrupt during start-up is handled too.
"""

import sys


def main() -> int:
    """Run the command line of this process and return its exit code."""
    try:
        from quorbit import ctrl_c

        ctrl_c.install_interrupt_hook()
        from quorbit.cli import main as run

        code = run()
        ctrl_c.ignore()
    except BaseException as error:
        from quorbit import ctrl_c

        if not ctrl_c.stopped(error):
            raise
        return ctrl_c.EXIT_CODE
    return code


if __name__ == "__main__":
    sys.exit(main())
