"""The non-data commands, which concern the connection, other clients, or the node.

Clients send most of them when they connect or inspect the server.
"""

from collections.abc import Callable, Collection, Mapping
from math import inf
from time import time
from typing import Any, NoReturn

from impl.store.data.database import KEY_BYTES, integer
from impl.store.redis.clients.interfaces import SessionView
from impl.store.redis.command_actions import Action, Admin, DerivedRead, Local, ReadChanges, Script
from impl.store.redis.commands import command_info
from impl.store.redis.commands.data import (
    COMMANDS,
    Command,
    Refused,
    number,
    table,
    within,
    wrong_number,
)
from impl.store.redis.replies import NIL, NO_ARRAY, OK
from impl.store.redis.session import Session
from impl.store.redis.watching.change_stream import parse
from impl.store.redis.watching.tracking import enabled

type Handler = Callable[[Session, list[bytes]], Action]
"""Returns the action of a command; raises ``Refused``."""
type Compute = Callable[[Session, list[bytes]], object]
_NO_SLOTS = "This instance has cluster support disabled"


# --- How commands are answered ------------------------------------------------------------------


def _deferred(compute: Compute) -> Handler:
    """Return a handler whose reply is computed just before it is sent."""
    return lambda session, args: session.deferred_reply(lambda: compute(session, args))


def _immediate(compute: Compute) -> Handler:
    """Return a handler whose reply is computed when the command arrives."""
    return lambda session, args: session.reply(compute(session, args))


def _derived(derive: Callable[[bytes], object]) -> Handler:
    """Return a handler whose reply is derived from the value of a key."""
    return lambda session, args: DerivedRead(
        session.identity.protocol, within(session.database, ("get", args[2])), derive
    )


def _from_table(compute: Callable[[command_info.Known, list[bytes]], object]) -> Handler:
    """Return the handler of a subcommand of COMMAND, which gets the arguments that follow it."""
    return _deferred(lambda _, args: compute(KNOWN, args[2:]))


def _refuse(text: str) -> Handler:
    def refuse(session: Session, args: list[bytes]) -> NoReturn:
        raise Refused(text)

    return refuse


def _accept(session: Session, args: list[bytes]) -> Action:
    """Reply OK to a command that has no effect here, if its options are valid."""
    session.latest.given(args)
    return Local(OK)


# --- The connection -----------------------------------------------------------------------------


def _ping(session: Session, args: list[bytes]) -> Action:
    if len(args) > 2:
        raise Refused(wrong_number("ping"))
    if session.subscriptions and session.identity.protocol == 2:
        return session.reply([b"pong", *(args[1:] or [b""])])
    return session.reply(args[1] if len(args) > 1 else "PONG")


def _reset(session: Session, args: list[bytes]) -> Action:
    session.reset()

    def reply() -> bytes:
        session.suppressed_replies = 0
        return b"+RESET\r\n"

    return Local(reply)


def _choose_replies(session: Session, args: list[bytes]) -> Action:
    """Handle CLIENT REPLY, which itself has no reply unless it is ON."""
    (mode,) = session.latest.given(args)

    def reply() -> bytes:
        session.suppressed_replies = {
            b"ON": 0,
            b"OFF": inf,
            b"SKIP": max(2, session.suppressed_replies),
        }[mode]
        return OK

    return Local(reply)


# --- Other clients ------------------------------------------------------------------------------


def _list_clients(session: Session, args: list[bytes]) -> Action:
    given = session.latest.given(args)
    return session.deferred_reply(lambda: session.registry.listed(given))


def _kill_clients(session: Session, args: list[bytes]) -> Action:
    given = session.latest.given(args) if len(args) > 3 else {}
    return session.deferred_reply(lambda: session.registry.kill(args, given, session))


def _track(session: Session, args: list[bytes]) -> Action:
    """Handle CLIENT TRACKING; see ``impl.store.redis.watching.tracking``."""
    given = session.latest.given(args)
    if b"REDIRECT" in given and session.registry.find(number(given[b"REDIRECT"][-1])) is None:
        raise Refused("The client ID you want redirect to does not exist")
    session.tracking = None if b"OFF" in given else enabled(session.tracking, given)
    session.follows_caching = False
    return Local(OK)


def _cache(session: Session, args: list[bytes]) -> Action:
    """Handle CLIENT CACHING, which is valid only in the modes OPTIN and OPTOUT."""
    flags = session.tracking.flags if session.tracking else ()
    if b"OPTIN" not in flags and b"OPTOUT" not in flags:
        text = "when the client is in tracking mode with OPTIN or OPTOUT mode enabled"
        raise Refused(f"CLIENT CACHING can be called only {text}")
    (choice,) = session.latest.given(args)
    if (choice == b"YES") != (b"OPTIN" in flags):
        text = f"{choice.decode()} is only valid in the other mode of tracking"
        raise Refused(f"CLIENT CACHING {text}")
    session.follows_caching = True
    return Local(OK)


def _tracking_info(session: Session, args: list[bytes]) -> object:
    tracking = session.tracking
    if tracking is None:
        return {b"flags": [b"off"], b"redirect": -1, b"prefixes": []}
    flags = [b"on", *map(bytes.lower, tracking.flags)]
    if session.follows_caching:
        flags.append(b"caching-yes" if b"OPTIN" in tracking.flags else b"caching-no")
    if tracking.redirect and session.registry.find(tracking.redirect) is None:
        flags.append(b"broken_redirect")
    prefixes = sorted(tracking.prefixes) if b"BCAST" in tracking.flags else []
    return {b"flags": flags, b"redirect": tracking.redirect, b"prefixes": prefixes}


# --- The node and the leader --------------------------------------------------------------------


def is_master(session: SessionView, leads: bool, sentinel_client_hosts: Collection[str]) -> bool:
    """Return whether INFO reports this node as a master.

    A follower normally reports itself as a replica, although it accepts every command. But two
    libraries refuse to write to a replica, so they need a master when given a single address:
    Valkey GLIDE, and StackExchange.Redis unless it also uses this node as a sentinel to follow the
    leader.
    """
    is_glide = session.identity.library["lib-name"].startswith("Glide")
    knows_one = (
        "sentinel" in session.seen_commands and session.identity.host not in sentinel_client_hosts
    )
    return leads or is_glide or (knows_one and not session.is_sentinel_client)


def _sentinel_reply(session: Session, args: list[bytes]) -> object:
    """Handle SENTINEL and ROLE."""
    if session.sentinel is None:
        raise Refused("this node does not know the members' client addresses")
    is_role = args[0].lower() == b"role"
    return session.sentinel.role() if is_role else session.sentinel.answer(args)


def _find_leader(session: Session, args: list[bytes]) -> Action:
    action = session.deferred_reply(lambda: _sentinel_reply(session, args))
    return Local(lambda: NO_ARRAY if (reply := action.render()) == NIL else reply)


def _info(session: Session, args: list[bytes]) -> Action:
    """Handle INFO. A client that also uses SENTINEL is disconnected when this role changes."""
    sections = {word.lower().decode(errors="replace") for word in args[1:]}
    is_whole = not sections or sections & {"all", "default", "everything"}
    follows = "sentinel" in session.seen_commands

    def render() -> object:
        about = {name: dict(fields) for name, fields in session.about().items()}
        if session.is_sentinel_client:
            about["Server"]["redis_mode"] = "sentinel"
        leads = session.sentinel is None or session.sentinel.role()[0] == b"master"
        seems_master = is_master(session, leads, session.registry.sentinel_client_hosts)
        if seems_master and not leads:
            about["Replication"] = {"role": "master", "connected_slaves": 0}
        if follows and not session.is_sentinel_client:
            session.reported_master = seems_master
        texts = [
            "\r\n".join([f"# {name}", *(f"{k}:{v}" for k, v in fields.items()), ""])
            for name, fields in about.items()
            if is_whole or name.lower() in sections
        ]
        return "\r\n".join(texts).encode()

    return session.deferred_reply(render, follows=follows)


def _wait(session: Session, args: list[bytes]) -> object:
    """Handle WAIT and WAITAOF: every acknowledged write is on the disks of a majority."""
    for word in args[1:]:
        number(word)
    others = len(session.sentinel.members().everyone) // 2 if session.sentinel else 0
    return others if len(args) == 3 else [1, others]


def _xread(session: Session, args: list[bytes]) -> Action:
    xread = parse(session.database, args)
    return ReadChanges(session.identity.protocol, ("exec", [], xread.operations), xread)


def _script(session: Session, args: list[bytes]) -> Action:
    return Script(session.identity.protocol, session.database, args, session.token)


def _encoding(value: bytes) -> bytes:
    """Return the encoding that Redis would use for a value."""
    return b"int" if integer(value) is not None else b"embstr" if len(value) < 45 else b"raw"


def _list_keys(session: Session, args: list[bytes]) -> object:
    """Handle COMMAND GETKEYS and GETKEYSANDFLAGS."""
    keys = command_info.keys(KNOWN, args[2:])
    return keys if args[1].upper() == b"GETKEYSANDFLAGS" else [key for key, _ in keys]


_COMMANDS: Mapping[str, Command[Handler]] = table(
    "fast connection -",
    ("ping [message]", _ping, "Return PONG, or the message"),
    "loading,stale,fast connection -",
    ("echo message", _immediate(lambda _, args: args[1]), "Return the message"),
    ("select index", lambda s, w: s.select(w), "Select a database"),
    "noscript,loading,stale,fast,no_auth,allow_busy connection -",
    ("quit [arg...]", lambda *_: Local(OK, close=True), "Close the connection"),
    ("reset", _reset, "Reset the connection"),
    (
        "auth [username] password",
        _immediate(lambda s, w: s.identity.auth(w)),
        "Authenticate the connection",
    ),
    (
        "hello [protover] [AUTH (username password)] [SETNAME clientname]",
        _immediate(lambda s, w: s.identity.hello(w)),
        "Choose the protocol",
    ),
    "loading,stale dangerous -",
    ("info [section...]", _info, "Get the node's status and statistics"),
    "noscript,loading,stale connection -",
    ("client|id", _immediate(lambda s, _: s.identity.number), "Get the connection's ID"),
    ("client|getname", _immediate(lambda s, _: s.identity.name or None), "The connection's name"),
    (
        "client|setname name",
        _immediate(lambda s, w: s.identity.rename(w[2])),
        "Name the connection",
    ),
    (
        "client|setinfo (LIB-NAME libname | LIB-VER libver)",
        _immediate(lambda s, w: s.identity.set_info(w[2], w[3])),
        "Name the client's library",
    ),
    ("client|info", _deferred(lambda s, _: s.registry.info(s)), "About this connection"),
    ("client|reply (ON | OFF | SKIP)", _choose_replies, "Turn replies on or off"),
    (
        "client|tracking (ON | OFF) [REDIRECT client-id] [PREFIX prefix] [BCAST] [OPTIN] "
        "[OPTOUT] [NOLOOP]",
        _track,
        "Receive invalidations for the keys that were read",
    ),
    ("client|caching (YES | NO)", _cache, "Track the next command's keys, or do not"),
    (
        "client|getredir",
        _deferred(lambda s, _: s.described()["redir"]),
        "The client that receives the invalidations",
    ),
    ("client|trackinginfo", _deferred(_tracking_info), "The tracking options"),
    ("client|no-touch (ON | OFF)", _accept, "No effect: reads are not recorded"),
    "admin,noscript,loading,stale connection -",
    ("client|no-evict (ON | OFF)", _accept, "No effect"),
    ("client|list [TYPE type | ID client-id...]", _list_clients, "List connections"),
    (
        "client|kill (ip:port | ([ID client-id] [TYPE type] [USER username] [ADDR ip:port] "
        "[LADDR ip:port] [SKIPME yes/no] [MAXAGE seconds]))",
        _kill_clients,
        "Close connections",
    ),
    ("client|pause ms [WRITE | ALL]", _deferred(lambda s, w: s.registry.pause(w)), "Pause clients"),
    ("client|unpause", _deferred(lambda s, _: s.registry.resume()), "Resume clients"),
    (
        "client|unblock client-id [TIMEOUT | ERROR]",
        _deferred(lambda s, w: s.registry.unblock(w)),
        "Unblock a client that waits in XREAD",
    ),
    "admin,noscript,loading,stale - -",
    ("config|get parameter...", _deferred(lambda s, w: s.configuration.get(w[2:])), "Get settings"),
    (
        "config|set (name value)...",
        _deferred(lambda s, w: s.configuration.set(w[2:])),
        "Set settings",
    ),
    ("config|resetstat", _accept, "No effect"),
    (
        "config|rewrite",
        _refuse("CONFIG REWRITE is not supported: edit the node's configuration file"),
        "Refused",
    ),
    "loading,stale connection -",
    ("command [subcommand]", _from_table(command_info.rows), "All commands"),
    ("command|count", _deferred(lambda *_: len(KNOWN)), "The number of commands"),
    (
        "command|list [FILTERBY (kind value)]",
        _from_table(command_info.listed),
        "The names of commands",
    ),
    ("command|info [name...]", _from_table(command_info.rows), "About commands"),
    ("command|docs [name...]", _from_table(command_info.documented), "Help text"),
    ("command|getkeys command [arg...]", _deferred(_list_keys), "Get a command's keys"),
    ("command|getkeysandflags command [arg...]", _deferred(_list_keys), "Get keys and flags"),
    "noscript,loading,stale,fast,allow_busy transaction -",
    ("multi", lambda s, w: s.multi(w), "Begin a transaction"),
    ("discard", lambda s, w: s.discard(w), "Discard the transaction"),
    ("unwatch", lambda s, w: s.unwatch(w), "Stop watching all keys"),
    "noscript,loading,stale,skip_slowlog transaction -",
    ("exec", lambda s, w: s.execute(w), "Execute the transaction"),
    "noscript,loading,stale,fast,allow_busy transaction RO",
    ("watch key...", lambda s, w: s.watch(w), "Abort EXEC if these keys change"),
    "readonly,no_multi keyspace RO",
    ("object|encoding key", _derived(_encoding), "Get the encoding that Redis would use"),
    ("object|refcount key", _derived(lambda _: 1), "Return 1 if the key exists"),
    ("object|idletime key", _derived(lambda _: 0), "Return 0: reads are not recorded"),
    ("object|freq key", _refuse("access frequency is not tracked"), "Refused"),
    (
        "memory|usage key [SAMPLES count]",
        _derived(lambda value: len(value) + KEY_BYTES),
        "Estimate a key's memory use in bytes",
    ),
    "readonly,blocking,movablekeys,no_multi stream RO,access",
    ("xread [COUNT count] [BLOCK milliseconds] STREAMS (key... id...)", _xread, "Read key changes"),
    "noscript,stale,no_mandatory_keys,movablekeys,no_multi scripting RW,access,update",
    ("eval script numkeys [key...] [arg...]", _script, "Run a script"),
    ("evalsha sha1 numkeys [key...] [arg...]", _script, "Run a script by its digest"),
    "readonly,noscript,stale,no_mandatory_keys,movablekeys,no_multi scripting RO,access",
    ("eval_ro script numkeys [key...] [arg...]", _script, "Run a read-only script"),
    ("evalsha_ro sha1 numkeys [key...] [arg...]", _script, "Run a read-only script"),
    "noscript scripting -",
    ("script|load script", _script, "Cache a script and return its digest"),
    ("script|exists sha1...", _script, "Check the script cache"),
    ("script|kill", _script, "End a slow script"),
    ("script|flush [ASYNC | SYNC]", _script, "Empty the script cache"),
    "noscript connection -",
    ("wait numreplicas timeout", _deferred(_wait), "Count the replicas that have all writes"),
    ("waitaof numlocal numreplicas timeout", _deferred(_wait), "Like WAIT, also for this node"),
    "noscript,loading,stale,fast admin,dangerous -",
    ("role", _deferred(_sentinel_reply), "Get this node's role"),
    ("lastsave", _deferred(lambda *_: int(time())), "Return the current time: writes are durable"),
    "admin,loading,stale - -",
    ("slowlog|get [count]", _deferred(lambda *_: []), "Empty: there is no slow log"),
    ("slowlog|len", _deferred(lambda *_: 0), "Return 0: there is no slow log"),
    ("slowlog|reset", _accept, "No effect"),
    ("latency|latest", _deferred(lambda *_: []), "Empty: see the node's metrics"),
    ("latency|history event", _deferred(lambda *_: []), "Empty: see the node's metrics"),
    ("latency|reset [event...]", _deferred(lambda *_: 0), "No effect"),
    ("module|list", _deferred(lambda *_: []), "Empty: there are no modules"),
    ("cluster|info", _refuse(_NO_SLOTS), "Refused: every node has all keys"),
    ("cluster|nodes", _refuse(_NO_SLOTS), "Refused: every node has all keys"),
    ("cluster|slots", _refuse(_NO_SLOTS), "Refused: every node has all keys"),
    ("readonly", _refuse(_NO_SLOTS), "Refused: every node takes all commands"),
    ("acl|whoami", _immediate(lambda *_: b"default"), "The only user"),
    "pubsub,noscript,loading,stale,no_multi - -",
    ("subscribe channel...", lambda s, w: s.subscribe(w), "Subscribe to leader changes"),
    ("unsubscribe [channel...]", lambda s, w: s.subscribe(w), "Unsubscribe"),
    ("psubscribe pattern...", lambda s, w: s.subscribe(w), "Subscribe to leader changes"),
    ("punsubscribe [pattern...]", lambda s, w: s.subscribe(w), "Unsubscribe"),
    "admin,noscript,loading,stale - -",
    ("sentinel|get-master-addr-by-name name", _find_leader, "Get the leader's address"),
    ("sentinel|masters", _deferred(_sentinel_reply), "Describe the leader under each of its names"),
    ("sentinel|master name", _deferred(_sentinel_reply), "Describe the leader"),
    ("sentinel|replicas name", _deferred(_sentinel_reply), "Describe the other nodes"),
    ("sentinel|slaves name", _deferred(_sentinel_reply), "Describe the other nodes"),
    (
        "sentinel|sentinels name",
        _deferred(_sentinel_reply),
        "Describe the other nodes as sentinels",
    ),
    ("sentinel|ckquorum name", _deferred(_sentinel_reply), "Check that a quorum is reachable"),
    ("sentinel|myid", _deferred(_sentinel_reply), "The name of this node"),
    "admin,noscript,loading,stale,no_multi - -",
    ("raft subcommand [arg...]", lambda _, w: Admin(w[1:]), "Operate the cluster"),
    "noscript - -",
    ("session subcommand [arg...]", lambda s, w: s.call_once(w), "Execute a command exactly once"),
)
KNOWN: Mapping[str, Command[Any]] = {**COMMANDS, **_COMMANDS}
"""All commands, by their names in lower case."""
for _command in _COMMANDS.values():
    if _command.subcommands:
        command_info.add_help(_command, _immediate)
