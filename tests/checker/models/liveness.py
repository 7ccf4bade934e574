"""Small models whose liveness depends on the exact meaning of fairness."""

from model_check import Channel, Eventually, Model, Outcome, Shared, Threads

CLIENT, SERVER = 0, 1


def every(_):
    """Select every action."""
    return True


class Crashed(Model):
    """A client retries until it gets a reply. A crashed server accepts no message."""

    processes = (CLIENT, SERVER)
    down = frozenset()

    def initial_states(self):
        return [("waits", "up")]

    def actions(self, process, state):
        return {"waits": ["ask"], "up": ["crash"]}.get(state, [])

    def act(self, process, state, action):
        if action == "crash":
            return Outcome(state="crashed")
        return Outcome(state=state, sends=((SERVER, "request"),))

    def deliver(self, process, state, source, message):
        if state == "up":
            return Outcome(state=state, sends=((CLIENT, "answer"),))
        return [] if state == "crashed" else Outcome(state="answered")

    def goals(self):
        answered = Eventually(
            name="answered",
            reached=lambda states: states[CLIENT] == "answered",
            fair=lambda action: action == "ask",
            down=(self.down,),
        )
        return [answered]


class Up(Crashed):
    """The server never crashes."""

    def actions(self, process, state):
        return ["ask"] if state == "waits" else []


class Down(Up):
    """The only server is down."""

    down = frozenset({SERVER})


class Full(Model):
    """One step sends a header and a body on a channel that holds ``capacity`` messages."""

    processes = (CLIENT, SERVER)
    capacity = 1

    def channel(self, source, target):
        return Channel(in_order=True, repeats=False, capacity=self.capacity)

    def initial_states(self):
        return [("sends", "waits")]

    def actions(self, process, state):
        return ["send"] if process == CLIENT else []

    def act(self, process, state, action):
        return Outcome(state=state, sends=((SERVER, "header"), (SERVER, "body")))

    def deliver(self, process, state, source, message):
        return Outcome(state=message)

    def goals(self):
        return [Eventually(name="has_body", reached=lambda s: s[SERVER] == "body", fair=every)]


class Busy(Model):
    """The server alternates between ready and busy, and takes a job only while it is ready."""

    processes = (CLIENT, SERVER)
    loses = True

    def channel(self, source, target):
        return Channel(loses=self.loses, repeats=False, capacity=1)

    def initial_states(self):
        return [("asks", "ready")]

    def actions(self, process, state):
        return {"asks": ["ask"], "ready": ["change"], "busy": ["change"]}.get(state, [])

    def act(self, process, state, action):
        if action == "ask":
            return Outcome(state=state, sends=((SERVER, "job"),))
        return Outcome(state="busy" if state == "ready" else "ready")

    def deliver(self, process, state, source, message):
        return [] if state == "busy" else Outcome(state="served")

    def goals(self):
        return [Eventually(name="served", reached=lambda s: s[SERVER] == "served", fair=every)]


class Worker(Threads):
    """One thread serves any of three queues."""

    def begin(self):
        return [Shared(("worker",), "nobody")]

    def choices(self, me, own, served):
        return ["urgent", "high", "normal"]

    def step(self, me, own, served, choice):
        return own, choice

    def goals(self):
        return [Eventually(name="served", reached=lambda s: s[0].memory == "normal", fair=every)]


class Lock(Threads):
    """Two threads and a test-and-set lock."""

    def begin(self):
        return [Shared(("waits", "waits"), False)]

    def choices(self, me, line, taken):
        return ["release"] if line == "inside" else [] if taken else ["acquire"]

    def step(self, me, line, taken, choice):
        return ("inside", True) if choice == "acquire" else ("waits", False)

    def goals(self):
        def inside(states):
            return states[0].threads[0] == "inside"

        return [Eventually(name="enters", reached=inside, fair=every)]
