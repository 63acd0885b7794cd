// kafkajs over TLS, with and without a client certificate.
'use strict'
const { readFileSync } = require('node:fs')
const { Kafka, logLevel } = require('kafkajs')
const { KAFKA, check, equal, fresh, run } = require('./checks')

const { TLS_CA, TLS_CERT, TLS_KEY } = process.env
process.env.KAFKAJS_NO_PARTITIONER_WARNING = '1'

async function produce(identity) {
  const kafka = new Kafka({ brokers: [KAFKA], ssl: { ca: readFileSync(TLS_CA), ...identity }, logLevel: logLevel.NOTHING })
  const producer = kafka.producer()
  try {
    await producer.connect()
    const [stored] = await producer.send({ topic: fresh('topic'), messages: [{ value: 'secret' }] })
    equal(stored.baseOffset, '0', 'the offset')
  } finally {
    await producer.disconnect()
  }
}

check('no certificate', () => produce({}))
check('a certificate', () => produce({ cert: readFileSync(TLS_CERT), key: readFileSync(TLS_KEY) }))

run()
