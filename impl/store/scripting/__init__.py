"""The worker process that runs Lua scripts. ``impl.store.redis.script_workers`` starts it.

``lua`` is its main module. ``lua_code`` compiles scripts, and ``lua_numbers`` converts their
numbers. The sandbox and the libraries are written in Lua.
"""
