"""Suggest what a misspelt name was meant to be."""

from collections.abc import Collection
from difflib import get_close_matches

SYNONYMS = {
    "invariant": "property",
    "invariants": "property",
    "list-invariants": "list-properties",
    "nodes": "servers",
    "replicas": "servers",
    "proof": "prove",
}


def suggestion(name: str, known: Collection[str]) -> str:
    """Ask whether the most similar name was meant; return an empty string if none is similar."""
    by_key = {str(one).lower().lstrip("-"): one for one in known}
    key = str(name).lower().lstrip("-")
    if SYNONYMS.get(key) in by_key:
        key = SYNONYMS[key]
    similar = get_close_matches(key, by_key, n=1, cutoff=0.75)
    similar += [one for one in by_key if len(key) > 2 and key in one]
    return f"did you mean {by_key[similar[0]]}?" if similar else ""


def choices_for(name: str, known: Collection[str]) -> str:
    """Suggest a similar name, or else list all."""
    return suggestion(name, known) or f"choose from {', '.join(known)}"
