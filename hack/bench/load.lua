-- The requests of wrk: wrk -s load.lua URL -- SYSTEM OPERATION KEYS SEED
-- SYSTEM is rkv or etcd (with its JSON gateway), OPERATION is put, get (linearizable) or stale. For rkv it can be renew:
-- then there are KEYS leases, with the ids from 1 on.
local ALPHABET = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
local VALUE = string.rep("v", 64)

local requests = {}

local function base64(text)
  local out = {}
  for i = 1, #text, 3 do
    local a, b, c = text:byte(i, i + 2)
    local bits = a * 65536 + (b or 0) * 256 + (c or 0)
    for shift = 0, 3 do
      local digit = math.floor(bits / 64 ^ (3 - shift)) % 64
      local padding = (shift == 2 and not b) or (shift == 3 and not c)
      out[#out + 1] = padding and "=" or ALPHABET:sub(digit + 1, digit + 1)
    end
  end
  return table.concat(out)
end

local function rkv(operation, key)
  if operation == "put" then
    return wrk.format("POST", "/keys/" .. key, nil, VALUE)
  end
  if operation == "renew" then
    return wrk.format("PUT", "/leases/" .. tonumber(key:match("%d+")) + 1)
  end
  return wrk.format("GET", "/keys/" .. key .. (operation == "stale" and "?consistency=stale" or ""))
end

local function etcd(operation, key)
  key = base64(key)
  if operation == "put" then
    local body = string.format('{"key":"%s","value":"%s"}', key, base64(VALUE))
    return wrk.format("POST", "/v3/kv/put", nil, body)
  end
  local serializable = operation == "stale" and ',"serializable":true' or ""
  return wrk.format("POST", "/v3/kv/range", nil, string.format('{"key":"%s"%s}', key, serializable))
end

local thread

function setup(only)
  thread = only
end

function init(args)
  local make = ({rkv = rkv, etcd = etcd})[args[1]]
  math.randomseed(tonumber(args[4]))
  -- Create the requests first, so that the generator needs little CPU time during the measurement.
  for number = 0, tonumber(args[3]) - 1 do
    requests[number + 1] = make(args[2], string.format("key-%012d", number))
  end
  began = os.clock()
end

function request()
  return requests[math.random(#requests)]
end

function done(summary, latency)
  local errors = summary.errors
  io.write(string.format(
    '{"requests":%d,"micros":%d,"p50":%d,"p99":%d,"cpu":%d,"failed":%d}\n',
    summary.requests, summary.duration, latency:percentile(50), latency:percentile(99),
    (os.clock() - thread:get("began")) * 1e6,
    errors.connect + errors.read + errors.write + errors.status + errors.timeout))
end
