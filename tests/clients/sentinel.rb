# redis-rb finds the leader through Sentinel: ruby sentinel.rb HOST:PORT... See sentinel.py.

require 'redis'

$stdout.sync = true
password = ENV.fetch('REDISCLI_AUTH', nil)
sentinels = ARGV.map do |word|
  host, _, port = word.rpartition(':')
  { host: host, port: Integer(port), password: password }
end
kv = Redis.new(url: 'redis://simple-kv', sentinels: sentinels, role: :master, password: password)

$stdin.each_line do |line|
  puts "#{kv.incr(line.strip)} #{kv.call('CLIENT', 'INFO')[/laddr=(\S+)/, 1]}"
rescue Redis::BaseConnectionError, Redis::ConnectionError, Redis::CommandError => e
  raise if e.is_a?(Redis::CommandError) && !e.message.start_with?('LOADING')

  warn e.inspect
  sleep 0.1
  retry
end
