"""A Sphinx extension that keeps the API reference complete."""

from __future__ import annotations

from importlib import import_module

from sphinx.application import Sphinx
from sphinx.environment import BuildEnvironment
from sphinx.util.logging import getLogger

import model_check

log = getLogger(__name__)


def report_missing(app: Sphinx, environment: BuildEnvironment) -> None:
    """Warn of each export of a documented module that has no entry."""
    python = environment.domains.python_domain
    for module in python.modules:
        for name in import_module(module).__all__:
            if f"{module}.{name}" not in python.objects:
                log.warning("%s.%s is not in the API reference: add it in docs/api", module, name)


def setup(app: Sphinx) -> None:
    """Register the extension, and load the lazy exports, which autodoc would overlook."""
    for name in model_check.__all__:
        getattr(model_check, name)
    app.connect("env-check-consistency", report_missing)
