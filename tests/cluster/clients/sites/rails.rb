# A site in Rails whose configuration is the recipe. test_cache_recipes.py describes the steps.
# The worker is `sidekiq --require` with this file.

require 'json'
require 'rails'
require 'action_controller/railtie'
require 'sidekiq'

Redis.silence_deprecations = true
Sidekiq.logger = Logger.new($stderr, level: :warn)
$stdout.sync = true

class Site < Rails::Application
  url = ENV.fetch('REDIS_URL')
  config.root = Dir.pwd
  config.eager_load = false
  config.secret_key_base = 'secret'
  config.logger = Logger.new($stderr, level: :warn)
  config.log_level = :warn
  config.hosts.clear
  eval(ENV.fetch('RECIPE'))

  routes.append do
    post '/user', to: ->(env) { [200, {}, [env['rack.session']['user'] = 'ann']] }
    get '/user', to: ->(env) { [200, {}, [env['rack.session']['user'].to_s]] }
  end
end
Site.initialize!

class Job
  include Sidekiq::Worker

  def perform(number) = $stdout.write("ran #{number}\n")
end

class Steps
  def begin
    @cookie = browser.post('/user')['Set-Cookie'][/[^;]*/]
    kept.increment('rate-limit:ann', 1, expires_in: 10.minutes)
    take_lock
  end

  def cache(number, bytes) = Rails.cache.write("page:#{number}", Random.bytes(bytes), expires_in: 10.minutes) && true
  def cached(number) = Rails.cache.exist?("page:#{number}")
  def enqueue(number) = Job.perform_async(number).present?

  def clear
    Rails.cache.clear
    true
  end

  def state
    { user: browser.get('/user', 'HTTP_COOKIE' => @cookie).body, locked: !take_lock,
      attempts: kept.read('rate-limit:ann', raw: true).to_i }
  end

  private

  def browser = Rack::MockRequest.new(Rails.application)
  def kept = Rails.configuration.x.kept
  def take_lock = kept.write('lock:import', 1, unless_exist: true, expires_in: 10.minutes)
end

unless Sidekiq.server?
  steps = Steps.new
  $stdin.each_line { |line| puts steps.public_send(*JSON.parse(line)).to_json }
end
