-- The requests of `load` in tables.py: wrk -s tables.lua URL -- transfer ACCOUNTS PAYEES MACHINE, -- deposit ACCOUNTS 0 MACHINE,
-- -- hold SHOW, or -- put KEYS
local kind, first, second, machine
local sent = 0
local value = string.rep("v", 64)

function init(args)
  kind, first, second, machine = args[1], tonumber(args[2]), tonumber(args[3]), args[4]
  math.randomseed(os.time())
end

function request()
  if kind == "put" then
    return wrk.format("POST", "/keys/key-" .. math.random(first), nil, value)
  end
  if kind == "hold" then
    sent = sent + 1
    return wrk.format("POST", "/machines/seats/commands/hold", nil, string.format('{"show":%d,"seats":["%d"]}', first, sent))
  end
  if kind == "deposit" then
    local deposit = string.format('{"account":"%d","amount":1}', math.random(first))
    return wrk.format("POST", "/machines/" .. machine .. "/commands/deposit", nil, deposit)
  end
  -- As in the script for pgbench: any account but the payee pays.
  local to = math.random(second)
  local from = (to + math.random(first - 1) - 1) % first + 1
  local body = string.format('{"from":"%d","to":"%d","amount":1}', from, to)
  return wrk.format("POST", "/machines/" .. machine .. "/commands/transfer", nil, body)
end

function done(summary, latency)
  local errors = summary.errors
  io.write(string.format('\n{"requests":%d,"seconds":%f,"errors":%d,"p99_ms":%f,"max_ms":%f}\n', summary.requests,
    summary.duration / 1e6, errors.connect + errors.read + errors.write + errors.status + errors.timeout,
    latency:percentile(99) / 1e3, latency.max / 1e3))
end
