-- An application on the JSON gateway, which logs in with a password. Like APISIX, it holds revisions
-- as numbers and encodes them with cjson. followers.py describes its output.
-- Usage: on_cjson.lua write|follow|hold HOST..., since Lua has no threads.
local cjson, https, ltn12 = require "cjson", require "ssl.https", require "ltn12"
local mime, socket = require "mime", require "socket"

local TTL_S = 15
local hosts, host, token, round = {select(2, ...)}, 1, nil, 0
https.TIMEOUT = 3 -- of silence, so it also ends a watch that gets nothing
io.stdout:setvbuf("no")

local function say(...) io.write(table.concat({...}, " "):gsub("\n", " ") .. "\n") end
local function encoded(text) return (mime.b64(text)) end
local function decoded(text) return (mime.unb64(text)) end
local FROM, TO = encoded "/app/", encoded "/app0"

local function post(path, request, sink)
    local body = cjson.encode(request)
    local _, status = https.request {
        url = "https://" .. hosts[host] .. ":2379/v3/" .. path, method = "POST",
        headers = {["content-length"] = #body, authorization = token},
        source = ltn12.source.string(body), sink = sink,
        cafile = "ca.crt", certificate = "nameless.crt", key = "nameless.key", verify = "peer",
    }
    assert(status == 200, path .. ": " .. tostring(status))
end

local function call(path, request)
    local parts = {}
    post(path, request, ltn12.sink.table(parts))
    local response = cjson.decode(table.concat(parts))
    assert(not response.error, table.concat(parts))
    return response
end

-- Returns the result of the step. After an error it takes the next member.
local function try(step, ...)
    local ok, result = pcall(function(...)
        token = token or call("auth/authenticate", {name = "app", password = "app"}).token
        return step(...)
    end, ...)
    if ok then return result end
    say("error at", hosts[host], tostring(result))
    host = host % #hosts + 1
    if tostring(result):find ": 401" or tostring(result):find "auth token" then token = nil end
end

local function repeat_until_true(step, ...)
    while not try(step, ...) do socket.sleep(1) end
end

local steps = {}

-- Each write is conditional on the revision of another key. That key is new in each round, so that
-- a put which has timed out cannot change it later.
function steps.write()
    round = round + 1
    local guard, key = encoded("/app/cjson/guard" .. round), "/app/cjson/" .. round
    call("kv/put", {key = guard})
    local revision = tonumber(call("kv/range", {key = guard}).kvs[1].mod_revision)
    local done = call("kv/txn", {compare = {{key = guard, target = "MOD", mod_revision = revision}},
                                 success = {{request_put = {key = encoded(key)}}}})
    if not done.succeeded then return say("refused", cjson.encode {mod_revision = revision}) end
    say("wrote", key)
    if round % 2 == 0 then call("kv/deleterange", {key = encoded(key)}) end
end

-- Returns true if the member has cancelled the watch because of a compaction.
local function watch(position)
    local pending, compacted = "", false
    local request = {key = FROM, range_end = TO, start_revision = position.revision + 1}
    local _, failure = pcall(post, "watch", {create_request = request}, function(chunk)
        pending = (pending .. (chunk or "")):gsub("(.-)\n", function(line)
            local result = assert(cjson.decode(line).result, line)
            compacted = result.compact_revision ~= nil
            assert(not result.canceled, line)
            for _, event in ipairs(result.events or {}) do
                say((event.type or "put"):lower(), event.kv.mod_revision, decoded(event.kv.key))
                position.revision = tonumber(event.kv.mod_revision)
            end
            return ""
        end)
        return 1
    end)
    return compacted or error(failure or "the watch has ended")
end

function steps.follow()
    local all, words = call("kv/range", {key = FROM, range_end = TO}), {}
    for n, kv in ipairs(all.kvs or {}) do words[n] = decoded(kv.key) .. "=" .. kv.mod_revision end
    say("list", all.header.revision, table.concat(words, " "))
    repeat_until_true(watch, {revision = tonumber(all.header.revision)})
end

function steps.hold()
    local lease = call("lease/grant", {TTL = TTL_S}).ID -- a string, because no double holds it
    call("kv/put", {key = encoded "/app/cjson/lease", lease = lease})
    repeat_until_true(function()
        local is_gone = call("lease/keepalive", {ID = lease}).result.TTL == nil
        say(is_gone and "lost" or "renewed", lease)
        return is_gone
    end)
end

repeat_until_true(steps[...])
