"""Programs that send ``INCR`` with a real client library, and its default retries.

Each takes ``PORT FORM KEY COUNT PAD``. It connects, prints ``ready``, and waits for a line. Then it
increments ``KEY0``, ``KEY1`` and so on, in a ``pipeline``, a ``transaction`` or ``alone``, with a
``SET`` of ``PAD`` bytes after each. At last it prints a JSON list: whether each has succeeded.
"""
