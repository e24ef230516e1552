"""An environment for a program that must not inherit the test's."""
import os

import sanitizers


def bare_env(**variables):
    """Without the sanitizers' options, a report would fail no case."""
    kept = (*sanitizers.OPTIONS, *sanitizers.PERTURB)
    return {name: os.environ[name] for name in kept if name in os.environ} | variables
