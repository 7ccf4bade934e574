"""The requests of all clients, and the check that they are linearizable.

``history``    records and checks them, in the order of the log; start reading here
``requests``   a command, a transaction or a script, and what became of it
``reference``  what a request may return and change on a single store
``versions``   the state of the store after each committed command
"""
