// AMQP with rabbitmq-client: its Publisher, Consumer and RPCClient. It fills the payload of a frame to the agreed frame-max.
'use strict'
const { randomBytes } = require('node:crypto')
const { Connection, ConsumerStatus } = require('rabbitmq-client')
const { AMQP, check, equal, fresh, run, until } = require('./checks')

// scene makes a check with a connection of its own. The client reconnects by itself, so any error on the way fails the check.
const scene = (what, f) =>
  check(what, async () => {
    const rabbit = new Connection(`amqp://guest:guest@${AMQP}/`)
    try {
      await Promise.race([f(rabbit), new Promise((_, reject) => rabbit.on('error', reject))])
    } finally {
      rabbit.unsafeDestroy()
    }
  })

// consumer starts a Consumer, and waits until it has declared its topology.
const consumer = (rabbit, options, handler) =>
  new Promise((resolve, reject) => {
    const c = rabbit.createConsumer({ queueOptions: { durable: true }, ...options }, handler)
    c.on('ready', () => resolve(c)).on('error', reject)
  })

scene('a body of many full frames comes back whole', async rabbit => {
  const { queue } = await rabbit.queueDeclare({ exclusive: true })
  const body = randomBytes(500_000)
  await rabbit.createPublisher({ confirm: true }).send(queue, body)
  equal(body.equals((await rabbit.basicGet({ queue, noAck: true })).body), true, 'the comparison of the bodies')
})

scene('a Consumer declares its topology, and gets a requeued message again', async rabbit => {
  const exchange = fresh('exchange')
  const exchanges = [{ exchange, type: 'topic' }]
  const got = []
  const c = await consumer(rabbit, { queue: fresh('queue'), exchanges, queueBindings: [{ exchange, routingKey: 'users.*' }] }, m => {
    got.push([m.body.id, m.redelivered])
    return m.redelivered ? ConsumerStatus.ACK : ConsumerStatus.REQUEUE
  })
  const publisher = rabbit.createPublisher({ confirm: true, exchanges })
  await publisher.send({ exchange, routingKey: 'orders.new' }, { id: 1 })
  await publisher.send({ exchange, routingKey: 'users.new' }, { id: 2 })
  await until('two deliveries', () => got.length >= 2)
  await c.close()
  equal(got, [[2, false], [2, true]], 'the deliveries')
})

scene('concurrent calls of an RPCClient are answered by direct reply-to', async rabbit => {
  const queue = fresh('queue')
  const server = await consumer(rabbit, { queue }, (m, reply) => reply({ square: m.body.n ** 2 }))
  const client = rabbit.createRPCClient({ confirm: true })
  const numbers = [...Array(50).keys()]
  const answers = await Promise.all(numbers.map(n => client.send(queue, { n })))
  await Promise.all([client.close(), server.close()])
  equal(answers.map(m => m.body.square), numbers.map(n => n ** 2), 'the answers')
})

run()
