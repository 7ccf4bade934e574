"""The manual's labels "proved", as a whole run of ``prove --code --json`` has awarded them.

``make labels`` records them with ``--write``, and ``make prove`` fails if one is not earned.
"""

import json
import sys
from pathlib import Path

RECORD = Path(__file__).with_suffix(".json")


def recorded():
    return json.loads(RECORD.read_text("utf-8"))


def label_of(name):
    return recorded().get(name, "model-checked")


def labels_in(proof):
    restated = {
        name: f"model-checked; Z3 proves a restatement: {text}"
        for name, text in proof["restated"].items()
    }
    return dict.fromkeys(proof["proved"], "proved") | restated


if __name__ == "__main__":
    labels = labels_in(json.loads(Path(sys.argv[1]).read_text("utf-8")))
    if "--write" in sys.argv:
        RECORD.write_text(json.dumps(labels, indent=1) + "\n", "utf-8")
    if unearned := [name for name, label in recorded().items() if labels.get(name) != label]:
        sys.exit(f"the manual says more than is proved of {', '.join(unearned)}: run make labels")
