-- The libraries that Redis gives to scripts: cjson, cmsgpack, struct and bit, with their errors.
--
-- ``bytes_of`` and ``number_from`` turn numbers into little-endian bytes and back: 'q' and 'Q' are
-- integers with and without a sign, 'f' and 'd' are floats. ``bits`` has the operations on 32 bits.
local fail, bytes_of, number_from, bits = ...
local byte, char, find, format = string.byte, string.char, string.find, string.format
local gsub, lower, match, rep = string.gsub, string.lower, string.match, string.rep
local reverse, sub = string.reverse, string.sub
local concat, floor, huge = table.concat, math.floor, math.huge

local function bad(place, name, text)
  fail("bad argument #%d to '%s' (%s)", place, name, text)
end

-- Check a function's argument. Numbers and strings are converted to each other as needed.
local function expect(kind, name, place, ...)
  local given = select(place, ...)
  local value = kind == 'number' and tonumber(given) or given
  if kind == 'string' and type(value) == 'number' then value = tostring(value) end
  if type(value) ~= kind then
    local found = select('#', ...) < place and 'no value' or type(given)
    bad(place, name, kind .. ' expected, got ' .. found)
  end
  return value
end

-- --- JSON ---------------------------------------------------------------------------------------

local MOST = 2 ^ 31 - 1
local SETTINGS = { -- for each function: the default, minimum and maximum of its arguments
  encode_sparse_array = {{false}, {2, 0, MOST}, {10, 0, MOST}},
  encode_max_depth = {{1000, 1, MOST}},
  decode_max_depth = {{1000, 1, MOST}},
  encode_number_precision = {{14, 1, 14}},
  encode_keep_buffer = {{true}},
  encode_invalid_numbers = {{false, words = {null = 'null'}}},
  decode_invalid_numbers = {{true}},
}
local MOST_HEADS = 1000
local SWITCH = {on = true, off = false}
local LETTERS = {
  ['"'] = '"', ['\\'] = '\\', ['/'] = '/', b = '\b', f = '\f', n = '\n', r = '\r', t = '\t',
}
local ESCAPES = {['\127'] = '\\u007f'}
for code = 0, 31 do ESCAPES[char(code)] = format('\\u%04x', code) end
for letter, meant in pairs(LETTERS) do ESCAPES[meant] = '\\' .. letter end
local MARKS = { -- by byte value
  [123] = 'T_OBJ_BEGIN', [125] = 'T_OBJ_END', [91] = 'T_ARR_BEGIN', [93] = 'T_ARR_END',
  [58] = 'T_COLON', [44] = 'T_COMMA',
}
local null = newproxy() -- equals nothing else
local WORDS = { -- by first byte
  [116] = {'true', 'T_BOOLEAN', true},
  [102] = {'false', 'T_BOOLEAN', false},
  [110] = {'null', 'T_NULL', null},
}
local VALUES = {T_STRING = true, T_NUMBER = true, T_BOOLEAN = true, T_NULL = true}
local NUMBERS = { -- the formats that C accepts, longest first
  '^[+-]?0[xX]%x+', '^[+-]?%d*%.?%d*[eE][+-]?%d+', '^[+-]?%d*%.?%d*',
  '^[+-]?[iI][nN][fF][iI][nN][iI][tT][yY]', '^[+-]?[iI][nN][fF]', '^[+-]?[nN][aA][nN]',
}

local function utf8(code)
  if code < 128 then return char(code) end
  local rest, room = '', 64
  repeat
    room, rest, code = room / 2, char(128 + code % 64) .. rest, floor(code / 64)
  until code < room
  return char(256 - 2 * room + code) .. rest
end

-- Decode the ``\uXXXX`` escape at ``at``. Return its UTF-8 and its end, or nil if it is invalid.
local function unescaped(text, at)
  local code = tonumber(match(text, '^\\u(%x%x%x%x)', at) or '', 16)
  if not code or code < 0xD800 or code > 0xDFFF then return code and utf8(code), at + 6 end
  local low = tonumber(match(text, '^\\u(%x%x%x%x)', at + 6) or '', 16)
  if code > 0xDBFF or not low or low < 0xDC00 or low > 0xDFFF then return end
  return utf8(0x10000 + (code - 0xD800) * 1024 + low - 0xDC00), at + 12
end

local has_settings -- whether a script has called a function of ``SETTINGS``

local function new_cjson()
  local cjson = {_NAME = 'cjson', _VERSION = '2.1.0', null = null, new = new_cjson}
  local settings = {}

  for name, arguments in pairs(SETTINGS) do
    local values = {}
    for place, argument in ipairs(arguments) do values[place] = argument[1] end
    settings[name] = values
    cjson[name] = function(...)
      has_settings = true
      if select('#', ...) > #arguments then
        bad(#arguments + 1, name, 'found too many arguments')
      end
      for place, argument in ipairs(arguments) do
        local value, least, most = select(place, ...), argument[2], argument[3]
        if value ~= nil and least then
          value = expect('number', name, place, ...)
          if value < least or value > most then
            bad(1, name, format('expected integer between %d and %d', least, most))
          end
          values[place] = floor(value)
        elseif type(value) == 'boolean' then
          values[place] = value
        elseif value ~= nil then
          local word = expect('string', name, place, ...)
          value = SWITCH[word]
          if value == nil then value = argument.words and argument.words[word] end
          if value == nil then bad(place, name, "invalid option '" .. word .. "'") end
          values[place] = value
        end
      end
      return unpack(values, 1, #arguments)
    end
  end

  local converts, ratio, safe, deepest, invalid, form
  local out, last = {}, 0 -- the output pieces, and their count
  local heads, known = {}, 0 -- a cache of encoded keys, and its size

  local function cannot(kind, text)
    fail('Cannot serialise %s: %s', kind, text)
  end

  local function escaped(text)
    return find(text, '[%c"\\/]') and gsub(text, '[%c"\\/]', ESCAPES) or text
  end

  local function number_text(value)
    if value - value == 0 then return form and format(form, value) or value end
    if not invalid then cannot('number', 'must not be NaN or Inf') end
    return invalid == 'null' and 'null' or value ~= value and 'nan' or format('%g', value)
  end

  local function head_of(key)
    if type(key) == 'number' then return '"' .. number_text(key) .. '":' end
    if type(key) ~= 'string' then cannot(type(key), 'table key must be a number or string') end
    if known == MOST_HEADS then heads, known = {}, 0 end
    heads[key], known = '"' .. escaped(key) .. '":', known + 1
    return heads[key]
  end

  local function encode(value, depth)
    local kind = type(value)
    if kind == 'string' then
      out[last + 1], out[last + 2], out[last + 3] = '"', escaped(value), '"'
      last = last + 3
      return
    elseif kind ~= 'table' then
      last = last + 1
      if kind == 'number' then
        out[last] = number_text(value)
      elseif kind == 'boolean' then
        out[last] = value and 'true' or 'false'
      elseif value == nil or value == null then
        out[last] = 'null'
      else
        cannot(kind, 'type not supported')
      end
      return
    end
    depth = depth + 1
    if depth > deepest then fail('Cannot serialise, excessive nesting (%d)', depth) end
    local size, count = 0, 0
    for key in next, value do
      if type(key) ~= 'number' or key < 1 or key % 1 ~= 0 then
        size = 0
        break
      end
      count = count + 1
      if key > size then size = key end
    end
    if ratio > 0 and size > count * ratio and size > safe then
      if not converts then cannot(kind, 'excessively sparse array') end
      size = 0
    end
    local mark = size > 0 and '[' or '{'
    for place = 1, size do
      last = last + 1
      out[last], mark = mark, ','
      encode(rawget(value, place), depth)
    end
    if size == 0 then
      for key, item in next, value do
        out[last + 1], out[last + 2], mark = mark, heads[key] or head_of(key), ','
        last = last + 2
        encode(item, depth)
      end
    end
    last = last + 1
    out[last] = size > 0 and ']' or mark == '{' and '{}' or '}'
  end

  function cjson.encode(...)
    if select('#', ...) ~= 1 then bad(1, 'encode', 'expected 1 argument') end
    local sparse, digits = settings.encode_sparse_array, settings.encode_number_precision[1]
    converts, ratio, safe = sparse[1], sparse[2], sparse[3]
    deepest, invalid = settings.encode_max_depth[1], settings.encode_invalid_numbers[1]
    form, last = digits < 14 and '%.' .. digits .. 'g', 0 -- Lua's default is 14
    encode((...), 0)
    return concat(out, '', 1, last)
  end

  -- The decoder's state: the input, the position, and the last token with its start and value.
  local text, at, token, start, value

  local function read_number()
    local digits = match(text, '^-?[%d.]+', start)
    local code = digits and byte(text, start + #digits) or 0
    value = (code < 65 or code == 93 or code == 125) and tonumber(digits) -- it ends there
    for place = 1, value and 0 or #NUMBERS do
      digits = match(text, NUMBERS[place], start)
      value = digits and tonumber(digits)
      if value then break end
    end
    token, at = value and 'T_NUMBER' or 'invalid number', value and start + #digits
  end

  local function read_string()
    local from, parts = start + 1
    while true do
      local stop = find(text, '["\\%z]', from) or #text + 1
      local piece, mark = sub(text, from, stop - 1), byte(text, stop)
      if mark == 34 then
        if parts then piece = concat(parts) .. piece end
        token, value, at = 'T_STRING', piece, stop + 1
        return
      end
      local letter, meant = sub(text, stop + 1, stop + 1)
      if mark ~= 92 then
        token = 'unexpected end of string'
      elseif letter == 'u' then
        token = 'invalid unicode escape code'
        meant, from = unescaped(text, stop)
      else
        token = 'invalid escape code'
        meant, from = LETTERS[letter], stop + 2
      end
      if not meant then
        start = stop
        return
      end
      parts = parts or {}
      parts[#parts + 1] = piece .. meant
    end
  end

  -- Advance to the next token. On failure, ``token`` describes the error.
  local function read()
    start = at
    local code = byte(text, at)
    token = MARKS[code]
    if token then
      at = at + 1
    elseif code == 34 then
      local piece, stop = match(text, '^([^"\\%z]*)"()', at + 1)
      if piece then
        token, value, at = 'T_STRING', piece, stop
      else
        read_string()
      end
    elseif not code or code == 0 then
      token = 'T_END'
    elseif code == 32 or code == 9 or code == 10 or code == 13 then
      at = find(text, '[^ \t\r\n]', at) or #text + 1
      return read()
    elseif code == 45 or code > 47 and code < 58 then
      read_number()
      if not settings.decode_invalid_numbers[1]
        and (find(text, '^-?0[%dxX]', start) or find(text, '^-[iInN]', start)) then
        token = 'invalid number'
      end
    else
      local word = WORDS[code] or WORDS[110]
      if sub(text, start, start + #word[1] - 1) == word[1] then
        token, value, at = word[2], word[3], start + #word[1]
        return
      end
      local three = lower(sub(text, start, start + 2))
      if settings.decode_invalid_numbers[1]
        and (code == 43 or three == 'inf' or three == 'nan') then
        read_number()
      else
        token = 'invalid token'
      end
    end
  end

  local function expected(what)
    fail('Expected %s but found %s at character %d', what, token, start)
  end

  -- Parse the value that starts with the last token.
  local function decoded(depth)
    local is_list = token == 'T_ARR_BEGIN'
    if not is_list and token ~= 'T_OBJ_BEGIN' then
      if not VALUES[token] then expected('value') end
      return value
    end
    if depth == settings.decode_max_depth[1] then
      fail('Found too many nested data structures (%d) at character %d', depth + 1, at - 1)
    end
    local found, last, key = {}, is_list and 'T_ARR_END' or 'T_OBJ_END', 0
    read()
    while token ~= last do
      if is_list then
        key = key + 1
      else
        if token ~= 'T_STRING' then expected('object key string') end
        key = value
        if byte(text, at) == 58 then
          at = at + 1
        else
          read()
          if token ~= 'T_COLON' then expected('colon') end
        end
        read()
      end
      found[key] = VALUES[token] and value
      if not VALUES[token] then found[key] = decoded(depth + 1) end
      if byte(text, at) == 44 then
        at = at + 1
      else
        read()
        if token == last then break end
        if token ~= 'T_COMMA' then
          expected(is_list and 'comma or array end' or 'comma or object end')
        end
      end
      read()
      if token == last then expected(is_list and 'value' or 'object key string') end
    end
    return found
  end

  function cjson.decode(...)
    if select('#', ...) ~= 1 then bad(1, 'decode', 'expected 1 argument') end
    text, at = type(...) == 'string' and ... or expect('string', 'decode', 1, ...), 1
    local first, second = byte(text, 1, 2)
    if second and first * second == 0 then
      fail('JSON parser does not support UTF-16 or UTF-32')
    end
    read()
    local found = decoded(0)
    read()
    if token ~= 'T_END' then expected('the end') end
    return found
  end

  return cjson
end

-- --- MessagePack --------------------------------------------------------------------------------

local cmsgpack = {_NAME = 'cmsgpack', _VERSION = 'lua-cmsgpack 0.4.0'}
local DEEPEST = 16

-- Encode a type code and a big-endian integer. The code increases with the integer's size, which
-- is 1, 2, 4 or 8 bytes, and at least ``least``.
local function head(code, number, least)
  local size = number < 0 and -2 * number - 1 or number
  if size < 256 and least == 1 then return char(code, number % 256) end
  if least == 1 then code = code + 1 end
  if size >= 4294967296 then return char(code + 2) .. reverse(bytes_of('q', number)) end
  local d = number % 256
  number = (number - d) / 256
  local c = number % 256
  if size < 65536 then return char(code, c, d) end
  number = (number - c) / 256
  local b = number % 256
  return char(code + 1, (number - b) / 256 % 256, b, c, d)
end

local CHARS = {}
for code = 0, 255 do CHARS[code] = char(code) end
local out, last -- the output pieces, and their count

local function pack(value, depth)
  local kind, piece = type(value), '\192'
  if kind == 'string' then
    last = last + 1
    out[last] = CHARS[#value < 32 and 160 + #value] or head(0xD9, #value, 1)
    piece = value
  elseif kind == 'boolean' then
    piece = value and '\195' or '\194'
  elseif kind == 'number' then
    if value % 1 == 0 and value >= -2 ^ 63 and value < 2 ^ 63 then
      piece = CHARS[value >= -32 and value < 128 and value % 256]
        or head(value < 0 and 0xD0 or 0xCC, value, 1)
    else
      piece = bytes_of('f', value)
      local is_exact = number_from('f', piece) == value
      piece = is_exact and '\202' .. reverse(piece) or '\203' .. reverse(bytes_of('d', value))
    end
  elseif kind == 'table' and depth < DEEPEST then
    local count, most, is_list = 0, 0, true
    for key in next, value do
      count = count + 1
      is_list = is_list and type(key) == 'number' and key > 0 and key % 1 == 0
      if is_list and key > most then most = key end
    end
    is_list = is_list and most == count
    last = last + 1
    out[last] = count < 16 and char((is_list and 144 or 128) + count)
      or head(is_list and 0xDC or 0xDE, count, 2)
    if is_list then
      for place = 1, count do pack(rawget(value, place), depth + 1) end
    else
      for key, item in next, value do
        pack(key, depth + 1)
        pack(item, depth + 1)
      end
    end
    return
  end
  last = last + 1
  out[last] = piece
end

function cmsgpack.pack(...)
  if select('#', ...) == 0 then bad(0, 'pack', 'MessagePack pack needs input.') end
  out, last = {}, 0
  for place = 1, select('#', ...) do pack((select(place, ...)), 0) end
  return concat(out)
end

local data, at -- the input, and the position in it

local function go(size)
  at = at + size
  if at > #data + 1 then fail('Missing bytes in input.') end
  return at - size
end

local function take(size)
  local from = go(size)
  return sub(data, from, at - 1)
end

local function number_of(width)
  local from = go(width)
  local a, b, c, d = byte(data, from, at - 1)
  if width == 1 then return a end
  if width == 2 then return 256 * a + b end
  return 16777216 * a + 65536 * b + 256 * c + d
end

local function unpacked()
  local code = byte(data, go(1))
  if code < 128 or code >= 224 then
    return code < 128 and code or code - 256
  elseif code >= 160 and code < 192 then
    return take(code - 160)
  elseif code >= 0xCC and code <= 0xD2 and code ~= 0xCF then
    local width = 2 ^ (code % 4)
    local number = number_of(width)
    return code >= 0xD0 and number >= 256 ^ width / 2 and number - 256 ^ width or number
  elseif code >= 0xD9 and code <= 0xDB then
    return take(number_of(2 ^ (code - 0xD9)))
  elseif code == 0xC0 then
    return nil
  elseif code == 0xC2 or code == 0xC3 then
    return code == 0xC3
  elseif code == 0xCA or code == 0xCB then
    return number_from(code == 0xCA and 'f' or 'd', reverse(take(code == 0xCA and 4 or 8)))
  elseif code == 0xCF or code == 0xD3 then
    return number_from('q', reverse(take(8)))
  elseif code >= 192 and code < 0xDC then
    fail('Bad data format in input.')
  end
  local found, is_list = {}, code >= 144 and code < 160 or code == 0xDC or code == 0xDD
  for place = 1, code < 192 and code % 16 or number_of(2 + 2 * (code % 2)) do
    local key = is_list and place or unpacked()
    found[key] = unpacked()
  end
  return found
end

local function unpack_some(text, limit, offset)
  if limit < 0 or offset < 0 then
    fail('Invalid request to unpack with offset of %d and limit of %d.', offset, #text)
  elseif offset > #text then
    fail('Start offset %d greater than input length %d.', offset, #text)
  end
  local values, count, is_all = {}, 0, limit == 0 and offset == 0
  data, at = text, offset + 1
  while at <= #text and (is_all or count < limit) do
    count = count + 1
    values[count] = unpacked()
  end
  if is_all then return unpack(values, 1, count) end
  return at > #text and -1 or at - 1, unpack(values, 1, count)
end

function cmsgpack.unpack(...)
  return unpack_some(expect('string', 'unpack', 1, ...), 0, 0)
end

function cmsgpack.unpack_one(...)
  local offset = select(2, ...) and expect('number', 'unpack_one', 2, ...) or 0
  return unpack_some(expect('string', 'unpack_one', 1, ...), 1, offset)
end

function cmsgpack.unpack_limit(...)
  local limit = expect('number', 'unpack_limit', 2, ...)
  local offset = select(3, ...) and expect('number', 'unpack_limit', 3, ...) or 0
  return unpack_some(expect('string', 'unpack_limit', 1, ...), limit, offset)
end

-- --- Structures ---------------------------------------------------------------------------------

local SIZES = {b = 1, h = 2, l = 8, t = 8, f = 4, d = 8, x = 1}

-- Call ``each`` for every element of a format, with its letter, size, byte order and alignment.
local function read_format(name, form, each)
  local is_big, most, place = false, 1, 1
  while place <= #form do
    local letter = sub(form, place, place)
    local digits = find(letter, '[!iIc]') and match(form, '^%d+', place + 1) or ''
    place = place + 1 + #digits
    local size = tonumber(digits)
    if size and size > MOST then fail('integral size overflow') end
    if letter == '<' or letter == '>' then
      is_big = letter == '>'
    elseif letter == '!' then
      most = size or 8
      local _, power = math.frexp(most)
      if 2 ^ (power - 1) ~= most then fail('alignment %d is not a power of 2', most) end
    elseif find(letter, '[bBhHlLTfdxiIcs]') then
      size = size or SIZES[letter:lower()] or letter == 'c' and 1 or letter == 's' and 0 or 4
      if letter:lower() == 'i' and size > 32 then
        fail('integral size %d is larger than limit of 32', size)
      end
      each(letter, size, is_big, find(letter, '[cs]') and 1 or math.max(1, math.min(size, most)))
    elseif letter ~= ' ' and not (name == 'size' and find(letter, '%w')) then
      bad(1, name, "invalid format option '" .. letter .. "'")
    end
  end
end

local struct = {}

function struct.pack(...)
  local given, parts, size, place = {...}, {}, 0, 1
  local function argument(kind)
    place = place + 1
    return expect(kind, 'pack', place, unpack(given, 1, math.max(place, #given)))
  end
  read_format('pack', expect('string', 'pack', 1, ...), function(letter, width, is_big, aligned)
    local bytes
    if letter == 'x' then
      bytes = '\0'
    elseif letter == 's' or letter == 'c' then
      bytes = argument('string')
      if #bytes < width then bad(place + 1, 'pack', 'string too short') end
      bytes = letter == 's' and bytes .. '\0' or width > 0 and sub(bytes, 1, width) or bytes
    else
      bytes = bytes_of(find(letter, '[fd]') and letter or 'q', argument('number'))
      bytes = sub(bytes, 1, width) .. rep('\0', width - #bytes)
      bytes = is_big and reverse(bytes) or bytes
    end
    parts[#parts + 1] = rep('\0', -size % aligned) .. bytes
    size = size + #parts[#parts]
  end)
  return concat(parts)
end

function struct.unpack(...)
  local form, text = expect('string', 'unpack', 1, ...), expect('string', 'unpack', 2, ...)
  local from, found, count = select(3, ...) and expect('number', 'unpack', 3, ...) or 1, {}, 0
  if from < 1 then bad(3, 'unpack', 'offset must be 1 or greater') end
  if #form > 0 and from > #text + 1 then bad(2, 'unpack', 'data string too short') end
  read_format('unpack', form, function(letter, width, is_big, aligned)
    from = from + (1 - from) % aligned
    if letter == 'c' and width == 0 then
      width = tonumber(found[count])
      if not width then fail("format 'c0' needs a previous size") end
      count = count - 1
    elseif letter == 's' then
      width = (find(text, '%z', from) or fail('unfinished string in data')) - from + 1
    end
    if from + width > #text + 1 then bad(2, 'unpack', 'data string too short') end
    local bytes = sub(text, from, from + width - 1)
    from = from + width
    if letter == 'x' then return end
    if not find(letter, '[cs]') then
      local kind = find(letter, '[fd]') and letter or find(letter, '[bhli]') and 'q' or 'Q'
      bytes = number_from(kind, is_big and reverse(bytes) or bytes)
    end
    count = count + 1
    found[count] = letter == 's' and sub(bytes, 1, -2) or bytes
  end)
  found[count + 1] = from
  return unpack(found, 1, count + 1)
end

function struct.size(...)
  local size = 0
  read_format('size', expect('string', 'size', 1, ...), function(letter, width, _, aligned)
    if letter == 's' or width == 0 then
      bad(1, 'size', "option '" .. letter .. (letter == 'c' and '0' or '') .. "' has no fixed size")
    end
    size = size + -size % aligned + width
  end)
  return size
end

-- --- Bits ---------------------------------------------------------------------------------------

local bit = {}
for name, operate in pairs(bits) do
  bit[name] = function(...)
    local numbers = {...}
    for place = 1, math.max(1, #numbers) do numbers[place] = expect('number', name, place, ...) end
    return operate(unpack(numbers))
  end
end

local libraries = {cjson = new_cjson(), cmsgpack = cmsgpack, struct = struct, bit = bit}

-- The function undoes all that a script can change in the libraries.
return libraries, function()
  if has_settings then libraries.cjson, has_settings = new_cjson(), false end
end
