"""A sample of every message and stored record, with the functions that write and read it.

``test_formats.py`` fails if a class has no sample, or if no sample gives a field a value.
"""

from functools import partial
from typing import Any

import msgspec
from msgspec import Raw

from impl.consensus.backup import saved_snapshots
from impl.consensus.config.address import Address
from impl.consensus.membership import address_book, identity_files
from impl.consensus.node.requests.pending import Lane
from impl.consensus.node.requests.writes import command_of
from impl.consensus.storage import journal
from impl.consensus.trace_recording import RECORD, Beginning, Ended, Happened
from impl.consensus.transport import wire
from impl.embedding.classes.commands import WithConstants
from impl.embedding.classes.schema import Schema
from impl.embedding.codec.descriptions import Node
from impl.embedding.codec.identities import Identities
from impl.embedding.objects import object_snapshots
from impl.embedding.objects.dataclass_state_machine import Batch
from impl.embedding.objects.internal_state import Coordination, Grant, Waiter
from impl.machine import Failure, decode_result, encode_result
from impl.store.data import preconditions, revisions, store
from impl.store.data.database import Record
from impl.store.redis.scripts.messages import Job
from impl.store.redis.scripts.prepared_batches import Header, ScriptRequest
from spec import events, messages, state
from spec.recovery.divergence import Opening
from spec.recovery.fencing import Cause, Evidence, Fence, HighWaterMark
from spec.recovery.identity import Identity, Introduction
from tests.promises import embedded_application
from tests.promises.encodings import Format


def msgpack(*samples: Any, kind: Any = None) -> Format:
    decode = partial(msgspec.msgpack.decode, type=kind or type(samples[0]))
    return Format(samples, msgspec.msgpack.encode, decode)


def json(sample: Any) -> Format:
    return Format([sample], msgspec.json.encode, partial(msgspec.json.decode, type=type(sample)))


def on_wire(codec: wire.Wire, *samples: Any) -> Format:
    return Format(samples, codec.frame, lambda frame: codec.value(frame[wire.LENGTH.size :]))


# --- Parts of several formats ---------------------------------------------------------------------

SERVERS, OTHERS = frozenset({1, 2}), frozenset({2, 3})
JOINT = state.Configuration(old=SERVERS, new=OTHERS)
COMMAND = state.Command(data=b"command")
ENTRIES = tuple(state.Entry(term=4, payload=each) for each in (COMMAND, state.NoOp(), JOINT))
SNAPSHOT = state.Snapshot(
    last_included_index=5, last_included_term=3, configuration=JOINT, data=b"reference"
)
READ_ID = state.RequestId(client_id=6, serial_number=7)
IDENTITY = Identity(
    incarnation=1,
    server_id=2,
    cluster=SERVERS,
    has_seen_cluster=True,
    was_called=True,
    is_upgraded=True,
)
MARK = HighWaterMark(incarnation=1, term=4, has_voted=True, match_index=8, committed=(5, 3))
EVIDENCE = Evidence(
    own=MARK,
    witnessed=(MARK,),
    history=((1, 2),),
    openings=(Opening(term=3, first_index=4, checksums=(5,), is_complete=True, nonce=6),),
    members=SERVERS,
    members_index=5,
    declared_lost=OTHERS,
    awaited=frozenset({4}),
    rollbacks=6,
    newest=(7, 8),
    fence=Fence(cause=Cause.REPLACED, witness=2),
)
CHECKSUM = wire.Checksum(9, {"field total:2.a": 10})
SESSIONS = [(1, 2, 3, {4: b"result"})]

# --- Between members ------------------------------------------------------------------------------

RAFT_MESSAGES = (
    messages.RequestVote(
        term=4, candidate_id=1, last_log_index=8, last_log_term=3, leadership_transfer=True
    ),
    messages.RequestVoteResponse(term=4, vote_granted=True),
    messages.PreVote(term=4, candidate_id=1, last_log_index=8, last_log_term=3),
    messages.PreVoteResponse(term=4, vote_granted=True),
    messages.AppendEntries(
        term=4,
        leader_id=1,
        prev_log_index=5,
        prev_log_term=3,
        entries=ENTRIES,
        leader_commit=6,
        round=7,
    ),
    messages.AppendEntriesSuccess(term=4, match_index=8, round=7),
    messages.AppendEntriesMismatch(term=4, prev_log_index=5, retry_from=2, round=7, retry_term=3),
    messages.InstallSnapshot(term=4, leader_id=1, snapshot=SNAPSHOT),
    messages.StaleTerm(term=4),
    messages.TimeoutNow(term=4),
    messages.ReadIndexRequest(term=4, read_id=READ_ID),
    messages.ReadIndexResponse(term=4, read_id=READ_ID, read_index=8),
)
OFFER = wire.Offer(
    newest=8,
    release=(0, 12),
    introduction=Introduction(
        identity=IDENTITY, has_entries=True, is_member=True, initial_members=SERVERS, members=OTHERS
    ),
    evidence=EVIDENCE,
    serves_without=True,
    has_quorum=True,
    is_adding=True,
    last_entry=(8, 4),
    run=11,
    serial=12,
    listens_at="a:1",
    looks_at="b:2",
    is_twin=True,
    is_down=True,
    reaches=(2, 3),
    checksums=(CHECKSUM,),
    has_receipts=True,
)
JOB = Job(b"return 1", [b"key"], [b"argument"], True, 1, b"name", 2, 3, (), 4, 5)
MESSAGES = (
    on_wire(
        wire.HANDSHAKE, wire.Hello(version=3, cluster_id="c", sender=1, receiver=2, address="a")
    ),
    on_wire(
        wire.PEER,
        *RAFT_MESSAGES,
        OFFER,
        wire.Forward(request_id=1, commands=(b"command",)),
        wire.ForwardDone(request_id=1, index=8, results=(b"result",)),
        wire.ForwardApplied(request_id=1, index=8, offset=2),
        wire.ForwardFailed(request_id=1, unknown=True, reason="why"),
        wire.FetchSnapshot(reference=b"reference", offset=2),
        wire.SnapshotPiece(reference=b"reference", offset=2, data=b"data"),
        wire.Health(sent_ms=1, problems=("full",), is_removed=True, answers_ms=2, age_ms=3),
        wire.TimeRequest(sent_us=1),
        wire.TimeResponse(sent_us=1, cluster_ms=2, is_known=True, wall_ms=3, last_entry=(4, 8)),
    ),
    Format([1], wire.receipt, lambda frame: wire.position_in(frame[wire.LENGTH.size :])),
    Format([[None, True, 1, 0.5, b"a", "b", Failure("ERR", "why")]], encode_result, decode_result),
    msgpack(Header(1, {0: ScriptRequest(JOB, (1, 2, 3), True, True, 4)}, 5, Lane.SLOW)),
)

# --- In every data directory ----------------------------------------------------------------------

OWNER = journal.Owner(cluster_id="raft", server_id=1)
STORED = journal.PersistentState(
    current_term=4, voted_for=1, configuration=JOINT, snapshot=SNAPSHOT
)
ADDRESSES = address_book.MemberAddresses(Address("a", 1), Address("b", 2), True, True)
DIRECTORY = (
    Format([OWNER], bytes),
    Format([(6, b"chain")], lambda row: journal._base_record(bytes(OWNER), STORED, *row)),
    Format([(6, b"chain")], lambda slot: journal._Watermark._slot(bytes(OWNER), *slot)),
    Format([(b"chain", 6, b"body")], lambda row: journal._chain(*row)),
    Format(
        [
            events.PersistTermAndVote(current_term=4, voted_for=1),
            events.PersistEntries(first_index=6, entries=ENTRIES),
            events.PersistSnapshot(snapshot=SNAPSHOT),
        ],
        lambda effect: journal._encode(journal._pack(effect)),
        lambda data: journal._unpack(journal._decode(data)),
    ),
    Format([(1, [b"command"])], lambda entry: command_of(*entry).data),
    Format([ADDRESSES], partial(address_book.address_command, 1)),
    json(IDENTITY),
    json(identity_files._Compacted(EVIDENCE)),
    json(identity_files._Marks(1, 2, 3, {4: [5]}, EVIDENCE, Cause.CONTRADICTED)),
)
SAVED_SNAPSHOT = (
    Format(
        [
            saved_snapshots.SnapshotMetadata(
                cluster="raft",
                member=1,
                index=8,
                term=4,
                members=[1, 2],
                joining=[2, 3],
                keys=5,
                saved_at="2027-01-01T00:00:00+00:00",
                version="0.12.0",
                size=6,
                sha256="digest",
                application="Replicated",
            )
        ],
        saved_snapshots.head,
    ),
)

# --- Event records --------------------------------------------------------------------------------

READS = state.Reads(
    round=1,
    confirming=frozenset({state.Read(read_id=READ_ID, asked_by=2)}),
    confirmed_by=SERVERS,
    waiting=frozenset({state.Read(read_id=READ_ID, asked_by=None)}),
    lease_runs=True,
)
ROLES = (
    state.Follower(leader_heard=True, pre_votes=SERVERS, missed=1),
    state.Candidate(votes_granted=SERVERS, pre_votes=OTHERS, transfer=True),
    state.Leader(
        next_index=state.IndexOf(((2, 9),)),
        match_index=state.IndexOf(((2, 8),)),
        target=OTHERS,
        learners=frozenset({4}),
        reads=READS,
        answered=SERVERS,
        transferring_to=2,
        round_end=7,
        missed=1,
        earlier=(READS,),
    ),
)
EVENTS = (
    events.Receive(source=2, message=messages.StaleTerm(term=4)),
    events.ElectionTimeout(),
    events.HeartbeatTimeout(),
    events.RetryTimeout(),
    events.LeaseTimeout(),
    events.Replicate(to=2, first_index=6, count=3),
    events.ClientRequest(commands=(COMMAND,)),
    events.ReadRequest(read_id=READ_ID),
    events.ChangeMembership(members=OTHERS),
    events.ChangeLearners(learners=OTHERS),
    events.DurableUpTo(term=4, index=8),
    events.TransferLeadership(to=2),
    events.TakeSnapshot(last_included_index=5, data=b"reference"),
    events.Restart(),
)


def beginning(role: state.Role) -> Beginning:
    return Beginning(
        cluster="raft",
        member=1,
        at_ms=2,
        has_started=True,
        first_configuration=state.Configuration(old=SERVERS),
        configuration=JOINT,
        configuration_index=8,
        current_term=4,
        voted_for=1,
        snapshot=SNAPSHOT,
        entries=ENTRIES,
        commit_index=6,
        durable_index=7,
        role=role,
        rules=4,
    )


def happened(event: events.Event) -> Happened:
    return Happened(
        after_us=1, event=event, current_term=4, commit_index=6, last_index=8, effects=2
    )


EVENT_RECORDS = (
    on_wire(RECORD, *map(beginning, ROLES), *map(happened, EVENTS), Ended(after_us=1)),
)

# --- The store ------------------------------------------------------------------------------------

STORE = (
    msgpack(store._Head(7, 1, 2, (3, 4), 5, SESSIONS, 6, 8, 9)),
    msgpack(revisions.Event(1, 2, b"key", b"value", 3)),
    msgpack(Record(b"value", 1, 2)),
    msgpack(preconditions._Conditional([(1, b"key", 2)], b"command", b"otherwise", 3, 4, 5)),
)

# --- The library ----------------------------------------------------------------------------------

COORDINATION = Coordination(
    grants={"lock": {"holder": Grant(1, "label", 2, 3.5)}},
    waiters={"lock": {"waiter": Waiter(2, 4.5)}},
    last_token=1,
    commands={1: {"add": [2]}},
    changes={"change": (["2", "REMOVE", "2"], 5.5)},
    outcomes={"change": "why"},
)
HEAD = object_snapshots.Head(
    1, (2, SESSIONS), COORDINATION, ["total"], {3: {4: [b"reply"]}}, "types", ("version", 5, 6)
)
TYPE = Node(
    kind="a",
    name="b",
    wire=["c"],
    required=("d",),
    children={"e": 1},
    values=["f"],
    stored_as={"g": "h"},
    constants={"i": 2},
    zoned={"j": 3},
    bases=["k"],
    tagged=["l"],
    shape=4,
    accepted=["m"],
)
PLACES = Identities(
    [0], ["field"], [2], [1], {3: "NAME"}, {"builtins int": [4]}, {"a": [Raw(b"\x90")]}
)


def snapshot_of(replicated: object) -> bytes:
    head = object_snapshots.Head(1, (2, []), Coordination())
    return b"".join(
        object_snapshots.write(Schema(type(replicated)), replicated, head, 1 << 16, may_refer=True)
    )


def values_of_every_type() -> bytes:
    """Return the snapshots and the logged calls of the objects whose archives are in ``data/``."""
    roster = embedded_application.Roster()
    roster.found("team")
    commands = Schema(embedded_application.Catalogue).commands
    calls = [
        commands[method.__name__].encode(args, named)
        for method, args, named in embedded_application.calls(2)
    ]
    catalogue = embedded_application.expected_after(1)
    return snapshot_of(catalogue) + snapshot_of(roster) + msgspec.msgpack.encode(calls)


LIBRARY = (
    msgpack(HEAD),
    msgpack(PLACES),
    msgpack(WithConstants(-1, b"arguments")),
    msgpack(Batch(1, 2, 3, [("add", -1, b"arguments")], True)),
    json(TYPE),
    json(CHECKSUM),
    Format([None], lambda _: values_of_every_type()),
)

FORMATS = {
    "messages": MESSAGES,
    "directories": DIRECTORY,
    "saved snapshots": SAVED_SNAPSHOT,
    "event records": EVENT_RECORDS,
    "the store": STORE,
    "the library": LIBRARY,
}
