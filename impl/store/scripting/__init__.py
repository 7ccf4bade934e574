"""The worker process that runs Lua scripts. ``impl.store.redis.scripts.runner`` starts it.

``lua`` is its main module. ``lua_code`` compiles scripts, and ``lua_numbers`` converts their
numbers. ``prediction`` saves round trips. The sandbox and the libraries are written in Lua.
"""
