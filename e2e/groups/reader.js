// Prints the values that a consumer group reads, until SIGTERM: reader.js ADDRESS TOPIC GROUP.
const { Kafka, logLevel } = require('kafkajs')

async function main(address, topic, groupId) {
  const consumer = new Kafka({ brokers: [address], logLevel: logLevel.NOTHING }).consumer({ groupId, maxWaitTimeInMs: 500 })
  consumer.on(consumer.events.CRASH, ({ payload }) => console.error(payload.error))
  process.on('SIGTERM', () => consumer.disconnect().then(() => process.exit(0)))
  await consumer.connect()
  await consumer.subscribe({ topic })
  await consumer.run({ eachMessage: async ({ message }) => console.log(message.value.toString()) })
}

main(...process.argv.slice(2))
