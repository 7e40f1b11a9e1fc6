# Sidekiq's workers and a producer: sidekiq --require ./with-sidekiq.rb. See README.md.

require 'sidekiq'

Redis.silence_deprecations = true

def report(event, flow, text = '')
  $stdout.syswrite("#{format('%.3f', Time.now.to_f)} #{event} #{flow} #{text.to_s.split.join(' ')[0, 300]}\n")
end

def signal?(name)
  File.exist?(File.join(ENV.fetch('SIGNALS'), name))
end

class Job
  include Sidekiq::Worker

  def perform(name)
    report 'done', 'job', name
  end
end

def produce
  (1..).each do |number|
    break if signal?('stop')

    name = "n#{Process.pid}-#{number}"
    Job.perform_async(name)
    report 'accepted', 'job', name
    sleep 0.1 unless signal?('busy')
  rescue StandardError => e
    report 'error', 'job', e.inspect
    sleep 0.1
  end
  report 'finished', 'job'
end

sentinels = ENV.fetch('SENTINEL_PORTS').split.map { |port| { host: '127.0.0.1', port: Integer(port) } }
Sidekiq.logger = Logger.new($stderr, level: :warn, formatter: ->(*, text) { report('error', 'log', text) && '' })
options = { url: "redis://127.0.0.1:#{ENV.fetch('REDIS_PORT')}" }
options = { url: 'redis://main', sentinels: sentinels, role: :master } unless sentinels.empty?
options[:timeout] = Integer(ENV['TIMEOUT_S']) if ENV.key?('TIMEOUT_S')
Sidekiq.configure_server do |config|
  config.redis = options
  config.on(:startup) { Thread.new { produce } }
end
