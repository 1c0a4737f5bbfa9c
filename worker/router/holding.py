"""Lets HAProxy hold the requests of a route whose last task has been stopped for a successor.

A Lua action waits while the route's entry in the map has a hold. The wait follows the route's checks, so a refused
request takes no place. It precedes the backend, so no sample includes the held time. HAProxy leaves most of a body
with the client meanwhile. Its own queue would not do: without a server, it responds at once.

Once a request has waited in vain, the hold admits no more. So it ends even if the router hears nothing further.
"""

import re

from core.settings.routes import MAX_HELD

COMMAND = "take held"
"""Shows how many requests each backend has begun to hold, and has given up, since the last call."""
_HEADING = "held requests"
_FEATURE = "LUA"
_COUNT = re.compile(r"^route(\d+) (\d+) (\d+)$", re.MULTILINE)

_SCRIPT = """\
local POLL = 50 -- milliseconds
local SPACING = 2 -- milliseconds between two released requests, because a burst would overflow a task's listen backlog
local routes = Map.new(MAP, Map._beg)
local holds = {} -- the latest one of each backend
local counts = {}

local function milliseconds()
  local now = core.now()
  return now.sec * 1000 + now.usec // 1000
end

-- Returns the backend, the longest wait and the stopped task of a route's entry; nothing if it has no hold.
local function parse(route)
  return string.match(route or "", "^(route%d+)/.*|(%d+)/([%w_-]+)|[^|]*$")
end

local function hold_of(backend, task)
  if not holds[backend] or holds[backend].task ~= task then
    holds[backend] = {task = task, admitted = 0, has_expired = false}
  end
  return holds[backend]
end

local function count(backend, kind)
  counts[backend] = counts[backend] or {held = 0, failures = 0}
  counts[backend][kind] = counts[backend][kind] + 1
end

-- Returns true if the time has run out. After a reload, this worker's map no longer changes.
local function wait(txn, key, hold, deadline)
  local pause = hold.admitted * SPACING
  while not txn:get_var("proc.replaced") do
    if not parse(routes:lookup(key)) then
      if pause == 0 then
        return
      end
      core.msleep(pause)
      pause = 0
    elseif milliseconds() >= deadline then
      return true
    else
      core.msleep(POLL)
    end
  end
end

core.register_action("hold", {"http-req"}, function(txn)
  local backend, limit, task = parse(txn:get_var("req.route"))
  local hold = hold_of(backend, task)
  if hold.has_expired or hold.admitted >= MAX_HELD then
    if not txn:get_var("req.is_counted") then
      count(backend, "failures")
    end
    return
  end
  hold.admitted = hold.admitted + 1
  count(backend, "held")
  local key = txn:get_var("req.site") .. txn:get_var("req.path") .. "/"
  txn:set_var("req.hold", "waiting")
  if wait(txn, key, hold, milliseconds() + tonumber(limit)) then
    hold.has_expired = true
    count(backend, "failures")
  end
  txn:set_var("req.hold", "over")
  for _, name in ipairs({"req.route", "txn.route", "req.accepted", "req.guesser"}) do
    txn:unset_var(name)
  end
  local route = routes:lookup(key)
  if route then
    txn:set_var("req.route", route)
    txn:set_var("req.unchecked", route)
  end
end)

core.register_cli({"take", "held"}, "take held : show and reset the numbers of held requests", function(applet)
  local taken = counts
  counts = {}
  applet:send(HEADING .. "\\n")
  for backend, own in pairs(taken) do
    applet:send(backend .. " " .. own.held .. " " .. own.failures .. "\\n")
  end
end)
"""


def script(map_path: str) -> str:
    return f'local MAP = "{map_path}"\nlocal MAX_HELD = {MAX_HELD}\nlocal HEADING = "{_HEADING}"\n{_SCRIPT}'


def global_settings(script_path: str) -> str:
    """Return the lines that load the script. From version 3.1 on, HAProxy warns without the conversion's setting."""
    return f"""\
.if feature({_FEATURE})
.if version_atleast(3.1)
  tune.lua.bool-sample-conversion normal
.endif
  lua-load {script_path}
.endif
"""


def rules() -> str:
    """Return the frontend's rules, which need `req.route`.

    A released request gets the route's present entry, and loses the results of its checks, which must then run again.
    HAProxy aborts the action if it notices that the client has left. The worker that a reload has replaced passes its
    held requests to the current one.
    """
    return f"""\
.if feature({_FEATURE})
  acl has_hold var(req.route),field(15,|) -m len gt 0
  http-request set-var(req.is_counted) str(yes) if is_second_pass
  http-request lua.hold if has_hold
  http-request deny deny_status 503 if {{ var(req.hold) -m str waiting }}
  http-request allow if {{ var(req.hold) -m found }} {{ stopping }} replaced !is_second_pass
.endif
"""


def counts_of(output: str) -> list[tuple[int, int, int]] | None:
    """Return each backend with its held and failed requests in the output of `COMMAND`; None if HAProxy lacks Lua."""
    if not output.startswith(_HEADING):
        return None
    return [(int(backend), int(held), int(failures)) for backend, held, failures in _COUNT.findall(output)]
