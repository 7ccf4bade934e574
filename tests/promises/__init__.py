"""Backward compatibility: the interfaces of earlier releases, pinned and compared with today's."""
