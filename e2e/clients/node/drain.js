// drain.js CLIENT QUEUE: prints the body of each message, as the client decodes it, for python/odd_records.py.
'use strict'
const { AMQP } = require('./checks')

const url = `amqp://guest:guest@${AMQP}/`
const [client, queue] = process.argv.slice(2)

const clients = {
  async amqplib() {
    const connection = await require('amqplib').connect(`${url}?frameMax=4096`)
    const ch = await connection.createChannel()
    for (let m; (m = await ch.get(queue, { noAck: true })); ) console.log(String(m.content))
    await connection.close()
  },
  async 'rabbitmq-client'() {
    const connection = new (require('rabbitmq-client').Connection)(url)
    for (let m; (m = await connection.basicGet({ queue, noAck: true })); ) console.log(String(m.body ?? ''))
    await connection.close()
  },
}

clients[client]()
