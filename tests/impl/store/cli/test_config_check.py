"""``config check`` warns about settings that are accepted but unwise."""

import pytest
from click.testing import CliRunner

from impl.store.cli.host_commands import config_check


@pytest.mark.parametrize(("heartbeat", "warns"), [("40ms", False), ("50ms", False), ("75ms", True)])
def test_a_slow_heartbeat_is_accepted_with_a_warning(tmp_path, heartbeat, warns) -> None:
    flags = ["--member=1", "--members=1=127.0.0.1:8001", f"--data-dir={tmp_path}"]
    result = CliRunner().invoke(config_check, [*flags, f"--heartbeat={heartbeat}"])
    assert result.exit_code == 0
    assert ("lower it to 0.0375s" in result.stderr) == warns
    assert "warning" not in result.stdout
