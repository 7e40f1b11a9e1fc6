# A worker of Sidekiq, and a producer that waits until its job has run: sidekiq --require ./with-sidekiq.rb.

require 'sidekiq'

DONE = Queue.new

class Welcome
  include Sidekiq::Worker

  def perform(_address, user_id)
    DONE << user_id
  end
end

def serve
  $stdin.each_line do |line|
    Integer(line).times do |user_id|
      Welcome.perform_async("user#{user_id}@example.com", user_id)
      DONE.pop
    end
    $stdout.syswrite("completed\n")
  end
end

Redis.silence_deprecations = true
Thread.abort_on_exception = true
Sidekiq.logger = Logger.new($stderr, level: :warn)
Sidekiq.configure_server do |config|
  config.redis = { url: "redis://#{ENV.fetch('LOGIN')}:#{ENV.fetch('PASSWORD')}@127.0.0.1:#{ENV.fetch('PORT')}" }
  config.on(:startup) { Thread.new { serve } }
end
