/* For a search that is restored, or whose antichains are kept elsewhere.
   Python reads these declarations too. Each `search` is a `struct search` of the core. */

int ask_all(void *search, const uint32_t *questions, size_t count);
int relink(void *search);
int export_nodes(void *search, size_t *next);
int accept_batch(void *search, const uint32_t *chosen, size_t count);
int evict(void *search, const uint32_t *nodes, size_t count);
