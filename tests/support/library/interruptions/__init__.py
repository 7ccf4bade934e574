"""Short programs of the library that one fault interrupts: what does each request leave behind?

``programs``  the programs; start reading here
``requests``  the requests that they make, each held to ``observation.outcomes``
``timing``    places the fault, and says which failures it explains
``journals``  the replicated state, which shows how often each call has run
``cases``     runs one case; draws them for Hypothesis, and lists them for a sweep
"""
