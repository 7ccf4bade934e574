"""How the messages of a server name settings and commands: as the flags of ``raftctl``."""

from dataclasses import dataclass

from impl.consensus.spelling import Spelling


@dataclass(frozen=True)
class Flags(Spelling):
    """The words of the command line."""

    endpoint: str = "HOST:PORT"
    """Where a command reaches the node that sends the message."""

    def name(self, setting: str) -> str:
        return setting.replace("_", "-")

    def option(self, setting: str) -> str:
        return f"--{self.name(setting)}"

    def assignment(self, **values: str | int | bool) -> str:
        return " ".join(
            self.option(setting) if value is True else f"{self.option(setting)} {value}"
            for setting, value in values.items()
        )

    def how_to_create_cluster(self) -> str:
        return "run `raftctl init`, or start the initial members once with --bootstrap true"

    def how_to_add_member(self) -> str:
        return "run member add"

    def take_over(self, survivor: int) -> str:
        return f"`raftctl member takeover {survivor}`"

    def accept_rollback(self) -> str:
        return "`raftctl accept-rollback`"

    def save_directory(self) -> str:
        return "`snapshot save --data-dir`"

    def save_memory(self) -> str:
        return f"`snapshot save --serial --endpoints {self.endpoint}`"


FLAGS = Flags()
