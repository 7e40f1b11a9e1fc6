# A worker and a producer of Sidekiq in one process: sidekiq -r ./jobs-sidekiq.rb. See jobs_celery.py.

require 'sidekiq'

Redis.silence_deprecations = true

def report(line)
  $stdout.syswrite("#{line}\n")
end

class Job
  include Sidekiq::Worker

  def perform(name)
    sleep 0.005
    report "ran #{name}"
  end
end

def produce
  report 'ready'
  $stdin.gets
  (1..).each do |number|
    break if IO.select([$stdin], nil, nil, (number % 10).zero? ? 0.3 : 0)

    name = "job-#{ENV.fetch('PRODUCER')}-#{number}"
    Job.perform_async(name)
    report "accepted #{name}"
  rescue Redis::BaseError => e
    warn e.inspect
  end
  report 'finished'
end

Sidekiq.logger = Logger.new($stderr, level: :warn)
Sidekiq.configure_server { |config| config.on(:startup) { Thread.new { produce } } }
