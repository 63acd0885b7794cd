// Publishes three orders by AMQP, works them off the queue, and reads the same three with Kafka.
const amqplib = require('amqplib')
const { Kafka, logLevel } = require('kafkajs')

const AMQP = process.env.AMQP_ADDRESS ?? '127.0.0.1:5672'
const KAFKA = process.env.KAFKA_ADDRESS ?? '127.0.0.1:9092'
const queue = 'node-orders'
const orders = ['tea', 'milk', 'bread']

async function publish(channel) {
  for (const order of orders) {
    channel.sendToQueue(queue, Buffer.from(order), { persistent: true })
    await channel.waitForConfirms()
    console.log('published', order)
  }
}

async function work(channel) {
  await channel.prefetch(10)
  let left = orders.length
  await new Promise((done, fail) => {
    const onMessage = message => {
      if (message === null) return fail(new Error('the broker has cancelled the consumer'))
      console.log('worked', message.content.toString())
      channel.ack(message) // only after the work, so that a crash loses nothing
      if (--left === 0) done()
    }
    channel.consume(queue, onMessage).catch(fail)
  })
}

async function audit() {
  const kafka = new Kafka({ brokers: [KAFKA], logLevel: logLevel.ERROR })
  const consumer = kafka.consumer({ groupId: 'node-audit', maxWaitTimeInMs: 500 })
  await consumer.connect()
  await consumer.subscribe({ topic: queue, fromBeginning: true })
  let left = orders.length
  await new Promise((done, fail) => {
    const eachMessage = async ({ message }) => {
      console.log('audited', message.value.toString(), 'at offset', message.offset)
      if (--left === 0) done()
    }
    consumer.run({ eachMessage }).catch(fail)
  })
  await consumer.disconnect() // commits, so the next run reads on from here
}

async function main() {
  const connection = await amqplib.connect(`amqp://guest:guest@${AMQP}/`)
  const channel = await connection.createConfirmChannel()
  // Without this argument an acknowledgement would delete the record before Kafka reads it.
  await channel.assertQueue(queue, { durable: true, arguments: { 'x-ack-policy': 'retain' } })
  await publish(channel)
  await work(channel)
  await channel.close() // amqplib could otherwise close the connection ahead of the last acks
  await connection.close()
  await audit()
}

main()
