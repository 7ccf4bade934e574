"""Notice that an installed checker runs in a clone, whose rules it does not import."""

from pathlib import Path

import spec
from model_check.diagnostics.usage import UsageError


def reject_other_rules() -> None:
    """Raise ``UsageError`` in a clone whose ``spec`` differs from the imported one."""
    imported, clone = Path(spec.__file__).parent, _enclosing_clone()
    if clone is None or imported.samefile(clone / "spec"):
        return
    if _sources(imported) != _sources(clone / "spec"):
        raise UsageError(
            f"the rules in {clone / 'spec'} differ from the installed ones, which this command "
            f"would check: run python -m model_check in {clone}"
        )


def _enclosing_clone() -> Path | None:
    try:
        for folder in (Path.cwd(), *Path.cwd().parents):
            if (folder / "spec/raft.py").is_file() and (folder / "spec/invariants.py").is_file():
                return folder
    except OSError:  # the working directory is deleted, or may not be read
        pass
    return None


def _sources(package: Path) -> dict[Path, list[bytes]]:
    """Return the lines of each module. Editors leave other files, such as ``.#raft.py``."""
    modules = [file for file in package.rglob("*.py") if file.stem.isidentifier()]
    return {file.relative_to(package): file.read_bytes().splitlines() for file in modules}
