// kafkajs over TLS, with passwords, a certificate and a token.
'use strict'
const { readFileSync } = require('node:fs')
const { Kafka, logLevel } = require('kafkajs')
const { KAFKA, check, equal, fails, fresh, run } = require('./checks')

const { TLS_CA, TLS_CERT, TLS_KEY, PASSWORD, TOKEN } = process.env
process.env.KAFKAJS_NO_PARTITIONER_WARNING = '1'

async function produce({ sasl, ...identity }) {
  const kafka = new Kafka({ brokers: [KAFKA], ssl: { ca: readFileSync(TLS_CA), ...identity }, sasl, logLevel: logLevel.NOTHING })
  const producer = kafka.producer()
  try {
    await producer.connect()
    const [stored] = await producer.send({ topic: fresh('topic'), messages: [{ value: 'secret' }] })
    equal(stored.baseOffset, '0', 'the offset')
  } finally {
    await producer.disconnect()
  }
}

for (const mechanism of ['plain', 'scram-sha-256']) {
  check(mechanism, () => produce({ sasl: { mechanism, username: 'alice', password: PASSWORD } }))
}
check('a certificate', () => produce({ cert: readFileSync(TLS_CERT), key: readFileSync(TLS_KEY) }))
check('a token', () => produce({ sasl: { mechanism: 'oauthbearer', oauthBearerProvider: async () => ({ value: TOKEN }) } }))
check('a wrong password is an authentication error', async () => {
  const error = await fails(produce({ sasl: { mechanism: 'plain', username: 'alice', password: 'wrong' } }))
  equal(error.name, 'KafkaJSSASLAuthenticationError', 'the error')
})

run()
