# The jobs of Sidekiq's test.  As a program: jobs.rb FROM TO enqueues those.
require "sidekiq"

Redis.silence_deprecations = true

class Note
  include Sidekiq::Worker
  sidekiq_retry_in { 1 }

  def perform(k)
    Sidekiq.redis { |redis| redis.sadd("done", [k]) }
  end
end

Sidekiq.options[:poll_interval_average] = 0.2
if $PROGRAM_NAME == __FILE__
  (Integer(ARGV[0])...Integer(ARGV[1])).each { |k| (k % 50).zero? ? Note.perform_in(0.1, k) : Note.perform_async(k) }
end
