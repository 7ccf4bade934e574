"""The soak test: long runs of the server under fault injection."""
