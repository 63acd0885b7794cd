# AMQP with Bunny. It reports as python/checks.py does.
require 'bunny'
require 'securerandom'
require 'timeout'

# How long one check may take, in seconds, on a machine that is busy with others.
LIMIT = 60

$stdout.sync = true
$failed = false

# Runs a check with a channel on a connection of its own.
def check(what)
  return unless ARGV.empty? || ARGV.any? { |word| what.include?(word) }

  Timeout.timeout(LIMIT) do
    connection = Bunny.new("amqp://guest:guest@#{ENV.fetch('AMQP_ADDRESS')}", log_file: $stderr).start
    yield connection.create_channel
    connection.close
  end
  puts "ok #{what}"
rescue StandardError => e
  $failed = true
  puts "FAIL #{what}: #{e.class}: #{e.message.tr("\n", ' ')}"
end

def fresh
  "#{ENV.fetch('NAME_PREFIX', 'check')}.bunny.#{SecureRandom.hex(6)}"
end

def equal(got, want, what)
  raise "#{what} is #{got.inspect}, want #{want.inspect}" unless got == want
end

def bodies(queue)
  Array.new(queue.message_count) { queue.pop.last }
end

check 'a worker with prefetch 1 gets persistent messages in order' do |ch|
  queue = ch.queue(fresh, durable: true, arguments: { 'x-queue-type' => 'classic' })
  ch.queue_declare(queue.name, durable: true)
  ch.prefetch(1)
  got = Thread::Queue.new
  queue.subscribe(manual_ack: true) do |delivery, _, body|
    ch.ack(delivery.delivery_tag)
    got << body
  end
  sent = ('a'..'z').to_a.each { |body| queue.publish(body, persistent: true) }
  equal sent.map { got.pop }, sent, 'the bodies'
end

check 'a fanout exchange reaches each queue until it is unbound' do |ch|
  ch.confirm_select
  exchange = ch.fanout(fresh)
  queues = Array.new(2) { ch.queue('', exclusive: true).bind(exchange) }
  exchange.publish('both')
  queues.last.unbind(exchange)
  exchange.publish('one')
  equal ch.wait_for_confirms, true, 'the confirms'
  equal queues.map { |q| bodies(q) }, [%w[both one], %w[both]], 'the bodies'
end

check 'a message that matches several topic bindings comes once' do |ch|
  ch.confirm_select
  exchange = ch.topic(fresh)
  queue = ch.queue('', exclusive: true).bind(exchange, routing_key: 'eu.#').bind(exchange, routing_key: '*.paid')
  %w[eu eu.paid us.paid us.open us.east.paid].each { |key| exchange.publish(key, routing_key: key) }
  equal ch.wait_for_confirms, true, 'the confirms'
  equal bodies(queue), %w[eu eu.paid us.paid], 'the bodies'
end

check 'a mandatory message without a binding is returned' do |ch|
  returned = Thread::Queue.new
  exchange = ch.direct(fresh)
  exchange.on_return { |info, _, body| returned << [info.reply_code, body] }
  exchange.publish('stray', routing_key: 'key', mandatory: true)
  equal returned.pop, [312, 'stray'], 'the return'
end

check 'exchange_exists? follows declaration and deletion' do |ch|
  exchange = ch.headers(fresh)
  equal ch.connection.exchange_exists?(exchange.name), true, 'the answer before the deletion'
  exchange.delete
  equal ch.connection.exchange_exists?(exchange.name), false, 'the answer after the deletion'
end

exit !$failed
