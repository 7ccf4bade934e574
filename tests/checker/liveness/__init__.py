"""Goals, and liveness under fairness."""
