"""The test suite of the specification, the model checker, the proof and the server."""
