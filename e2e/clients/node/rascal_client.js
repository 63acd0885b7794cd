// The management API with Rascal, which creates, checks and deletes its vhost by HTTP.
'use strict'
const { once } = require('node:events')
const { BrokerAsPromised, withDefaultConfig } = require('rascal')
const { AMQP, check, equal, fails, fresh, run } = require('./checks')

const open = (vhost, setup) =>
  BrokerAsPromised.create(
    withDefaultConfig({
      vhosts: {
        [vhost]: {
          ...setup,
          connection: {
            url: `amqp://guest:guest@${AMQP}/${vhost}`,
            management: { url: `http://guest:guest@${process.env.HTTP_ADDRESS}`, options: { timeout: 30_000 } },
          },
          exchanges: ['shop'],
          queues: ['orders'],
          bindings: ['shop[order.*] -> orders'],
          publications: { order: { exchange: 'shop', routingKey: 'order.new' } },
          subscriptions: { orders: { queue: 'orders' } },
        },
      },
    }),
  )

check('a vhost is created with its topology, used, and deleted', async () => {
  const vhost = fresh('rascal')
  const broker = await open(vhost, { assert: true })
  await once(await broker.publish('order', { id: 7 }), 'success')
  const [, content, ack] = await once(await broker.subscribe('orders'), 'message')
  ack()
  equal(content, { id: 7 }, 'the message')

  await (await open(vhost, { check: true })).shutdown()
  await broker.nuke()
  const refusal = await fails(open(vhost, { check: true }))
  equal(/404/.test(refusal.message), true, `whether "${refusal.message}" tells of a missing vhost`)
})

run()
