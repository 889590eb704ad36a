-- The requests of end_users.py: wrk -s end_users.lua URL -- FILE_OF_TOKENS FUNCTION
local requests, sent = {}, 0

function init(args)
  for token in io.lines(args[1]) do
    local headers, body = { Authorization = "Bearer " .. token }, string.format('{"id":%d}', #requests)
    table.insert(requests, wrk.format("POST", "/machines/notes/" .. args[2], headers, body))
  end
end

function request()
  sent = sent + 1
  return requests[sent % #requests + 1]
end

function done(summary)
  local errors = summary.errors
  io.write(string.format("\n%f %d\n", summary.requests / summary.duration * 1e6,
    errors.connect + errors.read + errors.write + errors.status + errors.timeout))
end
