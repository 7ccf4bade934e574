"""The search proper: its kernel, its values and its order."""
