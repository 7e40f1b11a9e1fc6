-- One script a line: test_scripts.py compares what Redis and simple-kv reply.
return 1
return {KEYS[1],KEYS[2],ARGV[1],ARGV[2],ARGV[3],#KEYS,#ARGV}
return {1,2,{3,'x',nil,4},true,false}
return {1,2,3.99,-3.99,'a',{err='E x'},{ok='fine'}}
return redis.call('set','k1','v')
return redis.call('get','k1')
return redis.call('get','nokey')
return redis.call('type','k1').ok
return redis.call('mget','k1','nokey')
return redis.pcall('get')
return redis.call('nosuch')
return redis.call('get')
return redis.call('multi')
return redis.call('incr','k1')
return {pcall(redis.call,'incr','k1')}
return {tostring(getmetatable("")~=nil), tostring(getmetatable(string)), type(getmetatable(_G))}
string.x=1
rawset(string,"x",1)
setmetatable(string,{})
setmetatable(_G,{})
table.insert(string,1)
x=1
return x
KEYS=1
return {select(2,loadstring("\27Lua"))}
return {select(2,loadstring("a b"))}
return {select(2,loadstring("a b","@zz"))}
return loadstring("return 5")()
return load(function() return nil end) == nil
local t={} for k,v in pairs(cjson) do t[#t+1]=k end table.sort(t) return t
error("x")
error({err="FOO bar"})
error({err="FOO bar",line=5,source="x"})
error()
error(nil)
error(5)
error(true)
return 5 5
return redis.error_reply("MY ERR")
return redis.error_reply("MYERR")
return redis.error_reply("-MYERR x")
return redis.error_reply("-MYERR")
return redis.error_reply(5)
return redis.error_reply()
return {err="x"}
return {err="x\r\ny"}
return {ok="x\r\ny"}
return redis.status_reply("x y")
return redis.status_reply()
local t={} for k,v in pairs(redis) do t[#t+1]=k end table.sort(t) return t
return _VERSION
return redis.call("ping")
string.rep()
("x"):rep()
return setmetatable({},{__index=function() return 1 end})[5]
return cjson.encode({1,2,{a=1}})
return cjson.encode({[1]=1,[1000]=5})
return cjson.encode(string.rep)
return cjson.decode('[1,2,{"a":[5]}]')[3].a
return cjson.decode('[1,2,')
return cjson.encode(0.1)
return cjson.encode({nil})
return cjson.encode()
return {cjson._NAME,cjson._VERSION,cmsgpack._VERSION}
local n=0 for k in pairs(string) do n=n+1 end return n
getmetatable("").__index=nil return 1
return getmetatable(_G).__index ~= nil
return rawget(_G,"zz")
return rawget(_G,"redis")~=nil
return next(string)~=nil
return {redis.REDIS_VERSION:sub(1,2),bit.rshift(redis.REDIS_VERSION_NUM,16),redis.breakpoint(),redis.debug(1)}
math.randomseed(5) return {math.random(1000),math.random(1000),math.random(5,10),tostring(math.random())}
math.randomseed(-5) return {math.random(1000),math.random(1000)}
math.randomseed(5) return math.random(0)
math.randomseed(5) return math.random(5,1)
math.randomseed(5) return math.random(5,1,1)
math.randomseed()
local t={} for _,l in ipairs({"string","table","math","coroutine","bit","struct","cmsgpack"}) do local u={} for k in pairs(_G[l]) do u[#u+1]=k end table.sort(u) t[#t+1]=l..":"..table.concat(u," ") end return t
return coroutine.wrap(function() return redis.call("get","k1") end)()
local ok,err=pcall(function() redis.call("incr","k1") end) return {tostring(ok),type(err),tostring(err)}
local ok,err=pcall(function() error("z") end) return {tostring(ok),type(err),tostring(err)}
local ok,err=pcall(function() error({1}) end) return {tostring(ok),type(err)}
local ok,err=xpcall(function() redis.call("incr","k1") end, function(e) return e end) return {tostring(ok),type(err),err.err,err.source,err.line, tostring(err.ignore_error_stats_update)}
local e=redis.pcall("incr","k1") local t={} for k,v in pairs(e) do t[#t+1]=k..tostring(v) end table.sort(t) return t
redis.call()
redis.call({})
redis.call('set','k2',5.5)
return redis.call('get','k2')
redis.call('set','k2',1e20) return redis.call('get','k2')
redis.call('set','k2',0.1) return redis.call('get','k2')
redis.call('set','k2',true)
return redis.pcall()
redis.sha1hex()
return redis.sha1hex('')
return redis.sha1hex('abc')
redis.setresp(5)
redis.setresp()
redis.setresp(3) return redis.call('get','nokey')
redis.setresp(3) return {redis.call('get','nokey')==nil,true,false}
redis.setresp(3) return true
redis.setresp(3) redis.call('zadd','z',0.1,'a','inf','b','-inf','c') return redis.call('zrange','z',0,-1,'withscores')
redis.setresp(3) return {redis.call('zincrby','z',2,'a').double*10,redis.call('zmscore','z','b','nobody','c')}
redis.setresp(3) redis.call('geoadd','g',13.4,52.5,'a') return redis.call('geopos','g','a')
redis.setresp(3) return false
return {double=3.25}
return {double=1/0}
return {double=-1/0}
return {big_number='123'}
return {verbatim_string={format='txt',string='abc'}}
return {verbatim_string={format='tx',string='abc'}}
return {map={a=1}}
return {set={a=true}}
return {set={}}
return {}
return {{}}
return 1e30
return -1e30
return 0/0
return 2^53
redis.log(1)
redis.log('x','y')
redis.log(7,'y')
return redis.replicate_commands()
return redis.set_repl(redis.REPL_ALL)
return redis.set_repl(7)
return redis.set_repl()
return redis.acl_check_cmd('get','k')
return redis.acl_check_cmd('nosuch','k')
return redis.acl_check_cmd()
return bit.tohex(255)
return bit.tohex(255,-4)
return bit.band(5,3)
return bit.tohex('x')
return {unpack({1,2,3})}
return {unpack({1,2,3},2)}
return {unpack({1,2,3},2,9)}
return {pcall(unpack,{},0,2147483647)}
return {pcall(unpack,{},1,1e9)}
return unpack(5)
local function f() f() end f()
local function f() return f() end return 1
return select('#',collectgarbage())
return collectgarbage('stop')
return type(collectgarbage('count'))
return collectgarbage('x')
return type(gcinfo())
return tostring(nil)
return next({},5)
for k,v in pairs(nil) do end
for k,v in ipairs(nil) do end
return nosuch.field
return ('x').y.z
local a=nil a.b=1
return nil..'x'
return {} < {}
return #5
setfenv(1,{})
print(1)
return io.read()
return io
return require('x')
return debug
return newproxy
return getfenv
return string.format('%5.2f %d %s %q %x',3.14159,42,'hi','a"b',255)
return string.format('%d','x')
return ('hello world'):gsub('o','0')
return {string.find('hello','l+')}
return string.rep('ab',3)
return string.byte('a')
return tostring(12345678901234567890)
return tonumber('0x10')
return tonumber('z',36)
return 10 % 3
return math.floor(3.7)
return math.huge
return table.concat({1,2,3},',')
return table.concat({1,{},3},',')
table.sort({3,1,'x'})
local t={3,1,2} table.sort(t) return t
local t={3,1,2} table.sort(t,function(a,b) return a>b end) return t
local t={1} table.insert(t,2) table.insert(t,1,0) return t
table.insert({1},2,3,4)
return table.remove({1,2,3})
table.insert(nil,2)
rawset(1,2,3)
setmetatable({},5)
return getmetatable(setmetatable({},{__metatable='locked'}))
setmetatable(setmetatable({},{__metatable='locked'}),{})
local s='' for i=1,10 do s=s..i end return s
goto x
return redis.call('select',0)
return redis.call('object','encoding','k1')
return redis.call('object')
return redis.call('object','frob')
return redis.call('set','a')
return redis.call('SET','a','b','EX','0')
return redis.call('eval','return 1',0)
return redis.call('client','id')
return redis.call('config','get','maxmemory')
return redis.call('exists','k1','k2')
return redis.call('echo','\0\r\nx')
return redis.call('')
return {1,nil,3}
return {[1]=1,[2]=2,[4]=4}
return 'a','b'
return function() end
return coroutine.create(function() end)
return {function() end,5}
if x then
return '
local a <const> = 1
--[[ comment
return #arg
return ...
return {...}
return tostring(ARGV[2]+1)
return ARGV[1]+1
return struct.pack('>I2<i4bHhLlfdxs','1',-5,1,2,3,4,5,1.5,2.5,'abc')
return struct.pack('i3','x')
return struct.pack('i33',1)
return struct.pack('!4bi4',1,2)
return struct.pack('!bd',1,2)
return struct.pack('!3b',1)
return struct.pack('c5','abc')
return struct.pack('c2','abc')
return struct.pack('c0s','abc','d')
return struct.pack('q',1)
return struct.pack('i')
return struct.pack(5)
return struct.pack('i99999999999',1)
return {struct.unpack('>I2<i4',struct.pack('>I2<i4',65535,-5))}
return {struct.unpack('bc0',struct.pack('bc0',3,'abc'))}
return {struct.unpack('c0','abc')}
return {struct.unpack('s','abc')}
return {struct.unpack('s','abc\0x',2)}
return {struct.unpack('i4','ab')}
return {struct.unpack('i4','abcdefgh',3)}
return {struct.unpack('i4','abcdefgh',0)}
return {struct.unpack('i4','abcdefgh',-1)}
return {struct.unpack('i4','abcdefgh',50)}
return {struct.unpack('>fd',struct.pack('>fd',1.5,-2))}
return {struct.unpack('z','abc')}
return {struct.size('>I2<i4bHhLlfdx'),struct.size('!8bdi'),struct.size('c7')}
return struct.size('s')
return struct.size('c0')
return struct.size('%')
return struct.size('z')
return cmsgpack.pack(1,-1,127,128,255,256,65535,65536,4294967295,4294967296,-32,-33,-128,-129,-32768,-32769,-2147483648,-2147483649,1.5,0.1,1/0,-1/0,2^53,2^63,2^64,-2^63)
return cmsgpack.pack('a',true,false,nil,{},{1,2},{a=1},{1,nil,3},{[2]=1},string.rep('x',31),string.rep('x',32),string.rep('x',255),string.rep('x',256),string.rep('x',65536))
return cmsgpack.pack()
return cmsgpack.pack(function() end)
return cmsgpack.pack({{{{{{{{{{{{{{{{{{{{}}}}}}}}}}}}}}}}}}}})
local t={} for i=1,20 do t[i]=i end return cmsgpack.pack(t)
local t={} for i=1,70000 do t[i]=1 end return redis.sha1hex(cmsgpack.pack(t))
return {cmsgpack.unpack(cmsgpack.pack(1,-1,127,128,255,256,65535,65536,4294967295,4294967296,-32,-33,-128,-129,-32768,-32769,-2147483648,-2147483649))}
return {cmsgpack.unpack(cmsgpack.pack({1,{2,'x'}},'y',string.rep('z',300)))}
return {cmsgpack.unpack('\205\1')}
return {cmsgpack.unpack('\193')}
return {cmsgpack.unpack('\196\1x')}
return {cmsgpack.unpack('\207\255\255\255\255\255\255\255\255')}
return {cmsgpack.unpack('\211\255\255\255\255\255\255\255\255\209\255\1\208\128\210\255\0\0\0')}
return {cmsgpack.unpack('')}
return {cmsgpack.unpack()}
return {cmsgpack.unpack_one('\1\2\3')}
return {cmsgpack.unpack_one('\1\2\3',2)}
return {cmsgpack.unpack_one('\1\2\3',3)}
return {cmsgpack.unpack_one('\1\2\3',4)}
return {cmsgpack.unpack_one('\1\2\3',-1)}
return {cmsgpack.unpack_limit('\1\2\3',2)}
return {cmsgpack.unpack_limit('\1\2\3',2,1)}
return {cmsgpack.unpack_limit('\1\2\3',0)}
return {cmsgpack.unpack_limit('\1\2\3')}
return {cmsgpack.unpack('\129\192\1')}
local t=cmsgpack.unpack(cmsgpack.pack({a={b=5}})) return t.a.b
return bit.tohex(5,-2147483648)
return {redis.call('set','k1','a','get')}
return redis.call('getrange','k1','0','1')
return redis.call('setrange','k1','-1','1')
return cjson.new().encode({1})
return cjson.encode_keep_buffer()
return cjson.encode_sparse_array()
return tostring(cjson.null)
return cjson.decode('null')==cjson.null
return cjson.decode('')
return cjson.decode('{"a":NaN}')
return string.format('%s',{}) ~= nil
return ('%d'):format(3.5)
return string.find('a','[')
return string.rep('x',-1)
return pcall(error)
return select(0)
return select(-1,1,2,3)
return {select(2,'a','b','c')}
return xpcall()
return {xpcall(function() return 1,2 end, function() end)}
return assert(false,'msg')
return assert(nil)
return assert(false,{err='X y'})
return error('lvl2',2)
return error('lvl0',0)
redis.call('select',1) redis.call('set','k1','one') return {redis.call('get','k1'),redis.call('select',0),redis.call('get','k1')}
return redis.call('get','k1')
return {redis.call('BLPOP', 'none', 0), redis.call('BRPOP', 'none', 0), redis.call('BZPOPMIN', 'none', 0), redis.call('BZPOPMAX', 'none', 0)}
return {redis.call('BLMOVE', 'none', 'none', 'LEFT', 'LEFT', 0), redis.call('BRPOPLPUSH', 'none', 'none', 0), redis.call('BLMPOP', 0, 1, 'none', 'LEFT')}
redis.call('RPUSH', 'waited', 'x') return redis.call('BLPOP', 'none', 'waited', 0)
return {redis.call('WAIT', 1, 0), redis.pcall('WAITAOF', 0, 1, 0)}
local texts = {} for i, n in ipairs({0.1, 3.3, 1e-7, 1e17, 0.1 + 0.2, 2^62, 2^63, 1e19, 1700000000.1234567, 1/0, -1/0, 1/(-1/0)}) do texts[i] = redis.call('ECHO', n) end return texts
return {{double = 1e17}, {double = 1e-7}, {double = 0/0}, {double = 1/(-1/0)}}
