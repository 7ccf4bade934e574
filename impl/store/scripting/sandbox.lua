-- A script's environment, as in Redis 7.2. ``impl/store/scripting/lua.py`` loads this once, and
-- calls ``run`` for each script.
--
-- Scripts read the globals and the libraries, but cannot change them. Lua 5.1 cannot lock a table,
-- so a script gets an empty proxy table in place of the real one.
--
-- Scripts share functions, but no tables: each table that a script can reach is made for it alone,
-- by ``begin`` or later. So no function here may return a table that is behind a proxy.
local node, libraries = ...
local error, getinfo, loadstring, resume = error, debug.getinfo, loadstring, coroutine.resume
local HERE = getinfo(1, 'S').source
local READ_ONLY = 'Attempt to modify a readonly table'

-- Return the stack frame that called into the sandbox: the first one outside the sandbox's code,
-- also skipping C functions if ``skips_c`` is set.
local function caller(skips_c)
  local level, place = 1
  repeat
    level = level + 1
    place = getinfo(level, 'Sl')
  until not place
    or place.source ~= HERE and place.what ~= 'tail' and not (skips_c and place.what == 'C')
  return place
end

-- Raise a library error, prefixed with the calling line.
local function fail(text, ...)
  local place = caller()
  local is_known = place and place.currentline > 0
  local line = is_known and ('%s:%d: '):format(place.short_src, place.currentline) or ''
  error(line .. text:format(...), 0)
end

-- Return an error's message without the sandbox's line number.
local function text_of(problem)
  return (tostring(problem):gsub('^redis:%d+: ', ''))
end

-- --- The globals --------------------------------------------------------------------------------

local function refuse_change() fail(READ_ONLY) end

local behind -- the real table of each proxy
local guard -- what a script gets in place of a metatable that is not its own

local function locked(fields)
  local front = {}
  behind[front] = fields
  return setmetatable(front, {__index = fields, __newindex = refuse_change, __metatable = guard})
end

local globals = {_VERSION = _VERSION}
for known in ([[
  assert error getmetatable ipairs rawequal select tonumber tostring type unpack
]]):gmatch('%S+') do globals[known] = _G[known] end

local is_last -- whether the script may have changed the interpreter itself, so that none may follow

-- Collect all garbage whenever the memory has doubled. In steps, it would matter how much of it
-- earlier scripts have left.
local usual_step = collectgarbage('setstepmul', 0)

-- Give a script that uses the collector Lua's usual one, and hide the garbage of the others.
local function claim_collector()
  if is_last then return end
  is_last = true
  collectgarbage('setstepmul', usual_step)
  collectgarbage()
end

function globals.collectgarbage(...)
  claim_collector()
  local is_done, result = pcall(function(...) return (collectgarbage(...)) end, ...)
  if not is_done then fail('%s', text_of(result)) end -- with the script's line, not this one
  return result
end

function globals.gcinfo() claim_collector() return gcinfo() end

-- These functions operate on the real table behind a proxy.
for known, changes in pairs({
  next = false, pairs = false, rawget = false, rawset = true, setmetatable = true,
}) do
  local call = _G[known]
  globals[known] = function(...)
    local subject, kind = ..., type((...))
    if kind ~= 'table' then
      kind = select('#', ...) == 0 and 'no value' or kind
      fail("bad argument #1 to '%s' (table expected, got %s)", known, kind)
    end
    if not behind[subject] then return call(...) end
    if changes then error(READ_ONLY, 0) end
    if call == pairs then return globals.next, subject, nil end
    return call(behind[subject], select(2, ...))
  end
end

-- A limit ends the script: every function that catches errors raises ``exceeded`` again.
local exceeded

local function unless_exceeded(...)
  if exceeded then error(exceeded, 0) end
  return ...
end

-- Note a lack of memory or of stack, unless ``frame`` shows that the script has chosen the text.
local function note_limit(problem, frame)
  local is_own = frame and (frame.func == error or frame.func == assert)
  if type(problem) == 'string' and not is_own
    and (problem:find('not enough memory$') or problem:find('stack overflow$')) then
    exceeded = exceeded or text_of(problem)
  end
end

-- Do what ``xpcall`` does. For a lack of memory, Lua calls no handler.
local function protected(call, handler)
  local is_handling, handled
  local function ended(is_done, ...)
    if not is_done and ... ~= handled then note_limit((...)) end
    return unless_exceeded(is_done, ...)
  end
  return ended(xpcall(call, function(problem)
    if not is_handling then note_limit(problem, getinfo(2, 'f')) end
    is_last = is_last or is_handling -- after an overflow, the stack would have another limit
    is_handling = true -- a handler's own error is passed to it, until the stack overflows
    if not exceeded then handled = handler(problem) end
    return handled
  end))
end

function globals.xpcall(...)
  if select('#', ...) < 2 then xpcall(...) end
  local call, handler = ...
  if type(handler) ~= 'function' then handler = function() return 'error in error handling' end end
  return protected(call, handler)
end

local function resumed(thread, is_done, ...)
  if not is_done then note_limit((...), getinfo(thread, 0, 'f')) end
  return unless_exceeded(is_done, ...)
end

function coroutine.resume(thread, ...)
  if type(thread) ~= 'thread' then fail("bad argument #1 to 'resume' (coroutine expected)") end
  return resumed(thread, resume(thread, ...))
end

-- ``redis.call`` raises tables, but ``pcall`` returns their message, as in older Redis versions.
local function plain(is_done, problem, ...)
  if not is_done then
    local kind = type(problem)
    if kind == 'table' then problem = problem.err or problem end
    if kind == 'string' or kind == 'userdata' then problem = text_of(problem) end
  end
  return is_done, problem, ...
end

function globals.pcall(...)
  local words, count = {...}, select('#', ...)
  if count == 0 then pcall() end
  local function call() return (unpack(words, 1, 1))(unpack(words, 2, count)) end
  return plain(protected(call, unless_exceeded))
end

function globals.loadstring(text, title)
  local loaded, problem = loadstring(' ' .. text, title or text) -- the space rules out bytecode
  if loaded then setfenv(loaded, globals._G) else note_limit(problem) end
  return unless_exceeded(loaded, problem)
end

function globals.load(read, title)
  if type(read) ~= 'function' then
    fail("bad argument #1 to 'load' (function expected, got %s)", type(read))
  end
  local pieces = {}
  for piece in read do
    if piece == '' then break end
    pieces[#pieces + 1] = piece
  end
  return globals.loadstring(table.concat(pieces), title or '=(load)')
end

-- --- redis --------------------------------------------------------------------------------------

local protocol -- the version of RESP in which the script sees replies
local redis = {
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
  REDIS_VERSION = '7.2.0', REDIS_VERSION_NUM = 0x070200,
}

local function refuse(text)
  error({err = 'ERR ' .. text})
end

function redis.pcall(...)
  local reply = node.call({...}, select('#', ...), protocol)
  if reply == true then exceeded = 'the script has met a limit' end
  return unless_exceeded(reply)
end

function redis.call(...)
  local reply = redis.pcall(...)
  if type(reply) == 'table' and reply.err then error(reply) end
  return reply
end

local function single(field, ...)
  if select('#', ...) ~= 1 or type(...) ~= 'string' then
    return {err = 'ERR wrong number or type of arguments'}
  end
  return {[field] = ...}
end

function redis.error_reply(...)
  local reply = single('err', ...)
  if reply.err ~= ... then return reply end
  local text = reply.err:gsub('^%-', '')
  local code, rest = text:match('^([^ ]*) (.*)')
  return {err = (code or 'ERR') .. ' ' .. (rest or text):match('^[\r\n]*(.-)[\r\n]*$')}
end

function redis.status_reply(...) return single('ok', ...) end

function redis.sha1hex(...)
  if select('#', ...) ~= 1 then refuse('wrong number of arguments') end
  return node.digest(... and tostring(...) or '')
end

function redis.log(...)
  local words = {...}
  local level = tonumber(words[1])
  if select('#', ...) < 2 then refuse('redis.log() requires two arguments or more.') end
  if not level then refuse('First argument must be a number (log level).') end
  if level < 0 or level > 3 then refuse('Invalid debug level.') end
  for place = 2, select('#', ...) do words[place] = tostring(words[place]) end
  node.note(level, table.concat(words, ' ', 2))
end

function redis.setresp(...)
  if select('#', ...) ~= 1 then refuse('redis.setresp() requires one argument.') end
  if ... ~= 2 and ... ~= 3 then refuse('RESP version must be 2 or 3.') end
  protocol = ...
end

function redis.set_repl(...)
  if select('#', ...) ~= 1 then refuse('redis.set_repl() requires one argument.') end
  if not ({[0] = 1, 1, 1, 1})[...] then -- the flag has no effect: everything is replicated
    refuse('Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.')
  end
end

function redis.acl_check_cmd(...)
  if redis.pcall('command', 'info', tostring((...)))[1] then return true end
  refuse('Invalid command passed to redis.acl_check_cmd()')
end

function redis.replicate_commands() return true end
function redis.breakpoint() return false end
function redis.debug() end

-- --- Running a script ---------------------------------------------------------------------------

local shared, reset = loadstring(libraries)(fail, node.bytes_of, node.number_from, node.bits)
shared.redis = redis
for title in ('coroutine math string table'):gmatch('%S+') do shared[title] = _G[title] end
shared._G = setmetatable(globals, {__index = function(_, variable)
  fail("Script attempted to access nonexistent global variable '%s'", tostring(variable))
end})
local of_strings, of_python = getmetatable(''), getmetatable(node.call)

-- Give the next script its own tables, and reset all else that the last one could change.
local function begin(keys, arguments, seed)
  behind, guard = {}, setmetatable({}, {__newindex = refuse_change})
  of_strings.__metatable, of_python.__metatable = guard, guard
  reset()
  for title, library in pairs(shared) do globals[title] = locked(library) end
  globals.KEYS, globals.ARGV, protocol = keys, arguments, 2
  math.randomseed(seed)
end

local function on_error(problem)
  if type(problem) ~= 'table' then problem = {err = 'ERR ' .. text_of(problem)} end
  local place = caller(true)
  if place then problem.source, problem.line = place.source, place.currentline end
  return problem
end

local function result(code, name)
  local is_done, reply = protected(setfenv(loadstring(code), globals._G), on_error)
  if is_done then return reply end
  if type(reply) ~= 'table' then return {err = 'ERR ' .. tostring(reply)} end
  local text = type(reply.err) == 'string' and reply.err or 'ERR unknown error'
  if not reply.line then return {err = text} end
  return {err = ('%s script: %s, on %s:%d.'):format(text, name, reply.source, reply.line)}
end

-- Return a script's result and protocol, and whether the interpreter must be replaced.
local function run(code, name, keys, arguments, seed)
  begin(keys, arguments, seed)
  return result(code, name), protocol, is_last
end

-- The second function removes a metatable, for raw reads.
return run, function(value) return debug.setmetatable(value, nil) end
