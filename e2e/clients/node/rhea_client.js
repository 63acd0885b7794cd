// AMQP 1.0 with rhea. amqplib declares the queues.
'use strict'
const { once } = require('node:events')
const amqplib = require('amqplib')
const rhea = require('rhea')
const { AMQP, check, equal, fresh, run, until } = require('./checks')

const [, host, port] = /(.*):(\d+)/.exec(AMQP)

// scene makes a check with a connection and a new queue, whose address it gets.
const scene = (what, f, options = {}) =>
  check(what, async () => {
    const old = await amqplib.connect(`amqp://guest:guest@${AMQP}/`)
    const { queue } = await (await old.createChannel()).assertQueue(fresh('rhea'))
    await old.close()
    const connection = rhea.create_container().connect({ host, port, username: 'guest', password: 'guest', reconnect: false, ...options })
    try {
      await Promise.race([f(connection, `/queues/${queue}`), once(connection, 'disconnected').then(([c]) => Promise.reject(new Error(`disconnected: ${c.error}`)))])
    } finally {
      connection.close()
    }
  })

// send returns when all messages are accepted.
const send = async (connection, address, messages) => {
  const sender = connection.open_sender(address)
  let sent = 0
  let accepted = 0
  sender.on('sendable', () => {
    while (sent < messages.length && sender.sendable()) sender.send(messages[sent++])
  })
  sender.on('accepted', () => accepted++)
  await until('the outcomes', () => accepted === messages.length)
  sender.close()
}

// receive opens a link that collects the contexts of its messages in `got`.
const receive = (connection, source, options = {}) => {
  const receiver = connection.open_receiver({ source, ...options })
  receiver.got = []
  receiver.on('message', context => receiver.got.push(context))
  receiver.bodies = async count => {
    await until(`${count} messages`, () => receiver.got.length >= count)
    return receiver.got.map(c => c.message.body)
  }
  return receiver
}

const numbered = count => Array.from({ length: count }, (_, i) => ({ body: `${i}` }))

scene('more messages than one credit or window come in order', async (connection, address) => {
  const messages = numbered(5000)
  const receiver = receive(connection, address)
  await send(connection, address, messages)
  equal(await receiver.bodies(messages.length), messages.map(m => m.body), 'the bodies')
})

scene('bodies and properties keep their types', async (connection, address) => {
  const sent = { message_id: 'id', subject: 's', group_id: 'g', application_properties: { n: 1, on: true, at: new Date(1700000000123) }, body: { list: [1, 'two'] } }
  await send(connection, address, [sent])
  const receiver = receive(connection, address)
  await receiver.bodies(1)
  for (const field of Object.keys(sent)) equal(receiver.got[0].message[field], sent[field], field)
})

scene('one disposition settles the messages of two links', async (connection, address) => {
  await send(connection, address, numbered(4))
  const links = [0, 1].map(() => receive(connection, address, { autoaccept: false, credit_window: 0 }))
  for (const link of links) {
    link.add_credit(2)
    await link.bodies(2)
  }
  links.flatMap(link => link.got).forEach(context => context.delivery.accept())
  await send(connection, address, [{ body: 'next' }])
  for (const link of links) {
    link.close()
    await once(link, 'receiver_close')
  }
  equal(await receive(connection, address).bodies(1), ['next'], 'what is left')
})

scene('a drain of an empty queue is answered', async (connection, address) => {
  const receiver = receive(connection, address, { credit_window: 0 })
  await once(receiver, 'receiver_open')
  receiver.add_credit(3)
  receiver.drain_credit()
  await once(receiver, 'receiver_drained')
  equal(receiver.credit, 0, 'the credit')
})

scene('a message of many frames comes whole', async (connection, address) => {
  const body = 'x'.repeat(300_000)
  await send(connection, address, [{ body }])
  equal(await receive(connection, address).bodies(1), [body], 'the body')
}, { max_frame_size: 1024 })

scene('a missing queue refuses the link', async (connection, address) => {
  const receiver = receive(connection, `${address}.missing`)
  await once(receiver, 'receiver_error')
  equal(receiver.error.condition, 'amqp:not-found', 'the condition')
})

run()
