"""Random models, and the naive searches with which tests compare the checker."""
