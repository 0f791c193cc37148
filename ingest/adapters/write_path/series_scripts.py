"""The Redis scripts that count a tenant's active series; :mod:`ingest.distributor.series` has the rules.

Series are stored as 64-bit numbers in sets. Each time window has its own *generation* of sets. Each set should have at
most a few hundred members, so that Redis uses its compact encoding of 8 bytes per member; a large set takes seven times
as much. The number of sets in a generation is derived from the series limit when the generation starts, up to 4 096.

The series within the limit and those in the reserve are two *pools* with the same layout. Below the tenant's key:

- the key itself, and ``reserve``: a pool's ``count`` in this window, its count ``before``, and the number of series
  that are ``fresh``, which means in this window only;
- ``WINDOW:N`` and ``reserve:WINDOW:N``: a pool's sets;
- ``services:WINDOW`` and ``fresh:WINDOW``: each service's ``count`` and ``fresh``, and under "" the whole tenant's;
- ``small:WINDOW``: the number of series that small services have added to the reserve;
- ``labels:WINDOW:SERVICE``: the label names of a large service, and below that key a HyperLogLog of each one's values.
"""

from typing import Final

# KEYS: the tenant's key. ARGV: window length in ms, limit, maximum of services, the name for further services, the
# number of series below which a service is small, then for each group its service, its member count and its members.
# Returns the number of active series, the window, its remaining ms, the indexes of the rejected groups, and the name
# and active series of each service in the call.
REGISTER: Final = """
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local length, limit, max_services, other_services = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3]), ARGV[4]
local small_series = tonumber(ARGV[5])
local window = math.floor(now / length)
local current, previous = string.format('%.0f', window), string.format('%.0f', window - 1)

local function load_pool(key)
  local stored = redis.call('HMGET', key, 'window', 'sets', 'sets_before', 'count', 'before', 'fresh')
  for i = 1, 6 do stored[i] = tonumber(stored[i] or 0) end
  if stored[1] == window then
    return {key = key, sets = stored[2], sets_before = stored[3], count = stored[4], before = stored[5],
            fresh = stored[6]}
  end
  local pool = {key = key, sets = 1, sets_before = 0, count = 0, before = 0, fresh = 0}
  if stored[1] == window - 1 then pool.sets_before, pool.before = stored[2], stored[4] end
  while pool.sets * 256 < limit and pool.sets < 4096 do pool.sets = pool.sets * 2 end
  return pool
end

local function save_pool(pool)
  redis.call('HSET', pool.key, 'window', current, 'sets', pool.sets, 'sets_before', pool.sets_before,
             'count', pool.count, 'before', pool.before, 'fresh', pool.fresh)
  redis.call('PEXPIRE', pool.key, 3 * length)
end

local function set_of(pool, generation, sets, member)
  return pool.key .. ':' .. generation .. ':' .. (tonumber(string.sub(member, -4)) % sets)
end

-- How long ago a pool has seen a series: in this window, in the previous one, or not at all.
local CURRENT, PREVIOUS, NEW = 0, 1, 2
local function age_in(pool, member)
  if pool.count > 0 and redis.call('SISMEMBER', set_of(pool, current, pool.sets, member), member) == 1 then
    return CURRENT
  end
  if pool.before > 0 and redis.call('SISMEMBER', set_of(pool, previous, pool.sets_before, member), member) == 1 then
    return PREVIOUS
  end
  return NEW
end

-- A change is what a group adds to `count` and to `fresh`.
local function note(change, member, age)
  if age ~= CURRENT then change.members[#change.members + 1] = member end
  if age == NEW then change.fresh = change.fresh + 1 end
end

local function apply(counts, change)
  counts.count, counts.fresh = counts.count + #change.members, counts.fresh + change.fresh
end

local function store(pool, change)
  for _, member in ipairs(change.members) do
    local key = set_of(pool, current, pool.sets, member)
    redis.call('SADD', key, member)
    redis.call('PEXPIRE', key, 3 * length)
  end
  apply(pool, change)
end

local function active(counts)
  return counts.before + counts.fresh
end

local counts_key, before_key = KEYS[1] .. ':services:' .. current, KEYS[1] .. ':services:' .. previous
local fresh_key = KEYS[1] .. ':fresh:' .. current
local services = {}
local tracked = redis.call('HLEN', counts_key) + redis.call('HLEN', before_key)

local function load_service(name)
  if not services[name] then
    local count, before = redis.call('HGET', counts_key, name), redis.call('HGET', before_key, name)
    if not count and not before and name ~= other_services and name ~= '' then
      -- A service that is active in both windows takes two fields.
      if tracked > 2 * max_services then return load_service(other_services) end
      tracked = tracked + 1
    end
    services[name] = {count = tonumber(count or 0), before = tonumber(before or 0),
                      fresh = tonumber(redis.call('HGET', fresh_key, name) or 0)}
  end
  return services[name]
end

local main, reserve, tenant = load_pool(KEYS[1]), load_pool(KEYS[1] .. ':reserve'), load_service('')
local small_key = KEYS[1] .. ':small:' .. current

-- The series for which the reserve must have room before it admits one of this service.
local function share_of(service)
  if active(service) > 0 then return active(service) end
  local counts = redis.call('MGET', small_key, KEYS[1] .. ':small:' .. previous)
  return tonumber(counts[1] or 0) + tonumber(counts[2] or 0)
end

local rejected = {}
local at, group = 6, 0
while at <= #ARGV do
  local service, members = load_service(ARGV[at]), tonumber(ARGV[at + 1])
  local to_main, to_reserve = {members = {}, fresh = 0}, {members = {}, fresh = 0}
  local to_service = {members = {}, fresh = 0}
  for i = at + 2, at + 1 + members do
    local member = ARGV[i]
    local main_age, reserve_age = age_in(main, member), age_in(reserve, member)
    note(to_main, member, main_age)
    note(to_reserve, member, reserve_age)
    note(to_service, member, math.min(main_age, reserve_age))
  end
  local is_accepted = true
  if to_main.fresh == 0 or active(main) + to_main.fresh <= limit then
    store(main, to_main)
  elseif to_reserve.fresh == 0
      or share_of(service) + to_service.fresh <= limit - active(reserve) - to_reserve.fresh then
    store(reserve, to_reserve)
    if to_reserve.fresh > 0 and active(service) < small_series then
      redis.call('INCRBY', small_key, to_reserve.fresh)
      redis.call('PEXPIRE', small_key, 3 * length)
    end
  else
    is_accepted = false
    rejected[#rejected + 1] = group
  end
  if is_accepted then
    apply(service, to_service)
    apply(tenant, to_service)
  end
  at, group = at + members + 2, group + 1
end

save_pool(main)
if active(reserve) > 0 then save_pool(reserve) end
local sizes = {}
for name, service in pairs(services) do
  if service.count > 0 then
    redis.call('HSET', counts_key, name, service.count)
    redis.call('HSET', fresh_key, name, service.fresh)
  end
  sizes[#sizes + 1] = {name, active(service)}
end
redis.call('PEXPIRE', counts_key, 3 * length)
redis.call('PEXPIRE', fresh_key, 3 * length)
return {math.max(active(main), active(tenant)), current, (window + 1) * length - now, rejected, sizes}
"""

# KEYS: the label names of a service in one window. ARGV: time to live in ms, maximum of names, then each label's name
# and value.
COUNT_VALUES: Final = """
local is_counted = {}
for i = 3, #ARGV, 2 do
  local name = ARGV[i]
  if is_counted[name] == nil then
    if redis.call('SCARD', KEYS[1]) < tonumber(ARGV[2]) then redis.call('SADD', KEYS[1], name) end
    is_counted[name] = redis.call('SISMEMBER', KEYS[1], name) == 1
  end
  if is_counted[name] then redis.call('PFADD', KEYS[1] .. ':' .. name, ARGV[i + 1]) end
end
for name in pairs(is_counted) do redis.call('PEXPIRE', KEYS[1] .. ':' .. name, ARGV[1]) end
redis.call('PEXPIRE', KEYS[1], ARGV[1])
"""

# KEYS: the label names of a service in each window. Returns the name of the label with the most values in one window,
# or nil if no label has two.
WIDEST_LABEL: Final = """
local widest, most = false, 1
for _, key in ipairs(KEYS) do
  local names = redis.call('SMEMBERS', key)
  table.sort(names)
  for _, name in ipairs(names) do
    local values = redis.call('PFCOUNT', key .. ':' .. name)
    if values > most then widest, most = name, values end
  end
end
return widest
"""
