# drain.rb QUEUE: prints the body of each message, as Bunny decodes it, for python/odd_records.py.
require 'bunny'

connection = Bunny.new("amqp://guest:guest@#{ENV.fetch('AMQP_ADDRESS')}").start
queue = connection.create_channel.queue(ARGV[0], passive: true)
queue.message_count.times { puts queue.pop.last }
connection.close
