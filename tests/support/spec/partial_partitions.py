"""Networks in which only some links work. A link is a pair of a sender and a receiver."""

from itertools import combinations, compress, permutations, product


def links_of(text: str) -> frozenset[tuple[int, int]]:
    """Parse links: ``0-1`` works in both directions, and ``0>1`` only from 0 to 1."""
    links = set()
    for one, kind, other in text.split():
        links.add((int(one), int(other)))
        if kind == "-":
            links.add((int(other), int(one)))
    return frozenset(links)


def graphs(size: int) -> list[str]:
    """Return every undirected graph of so many servers, up to renaming."""
    pairs = list(combinations(range(size), 2))
    found, seen = [], set()
    for present in product((False, True), repeat=len(pairs)):
        text = " ".join(f"{one}-{other}" for one, other in compress(pairs, present))
        links = links_of(text)
        if links not in seen:
            found.append(text)
            for name in permutations(range(size)):
                seen.add(frozenset((name[one], name[other]) for one, other in links))
    return found


def can_elect(links, logs) -> bool:
    """Return whether some server has two-way links to a majority whose logs are no longer."""
    servers = range(len(logs))

    def would_vote(voter: int, candidate: int) -> bool:
        is_linked = {(voter, candidate), (candidate, voter)} <= links
        return voter == candidate or (is_linked and logs[voter] <= logs[candidate])

    votes = [sum(would_vote(voter, candidate) for voter in servers) for candidate in servers]
    return 2 * max(votes) > len(logs)
