// The two JavaScript clients of a schema registry, at REGISTRY_URL. Their records go through topics that check them.
'use strict'
const confluent = require('@confluentinc/schemaregistry')
const { SchemaRegistry } = require('@kafkajs/confluent-schema-registry')
const { Kafka, logLevel } = require('kafkajs')
const { KAFKA, check, equal, fails, fresh, run } = require('./checks')

const url = process.env.REGISTRY_URL
const kafka = new Kafka({ clientId: 'checks', brokers: [KAFKA], logLevel: logLevel.NOTHING, retry: { initialRetryTime: 50 } })

const schemas = {
  AVRO: JSON.stringify({ type: 'record', name: 'Order', namespace: 'js', fields: [{ name: 'id', type: 'int' }] }),
  JSON: JSON.stringify({ type: 'object', properties: { id: { type: 'integer' } }, required: ['id'] }),
  PROTOBUF: 'syntax = "proto3"; package js; message Order { int32 id = 1; }',
}

// store has a topic with this validation take a value, and refuse one that names another schema.
const store = async (topic, validation, value) => {
  const [admin, producer] = [kafka.admin(), kafka.producer()]
  await Promise.all([admin.connect(), producer.connect()])
  try {
    await admin.createTopics({ topics: [{ topic, configEntries: [{ name: 'schema.validation', value: validation }] }] })
    await producer.send({ topic, messages: [{ value }] })
    const other = Buffer.concat([Buffer.from([0, 127, 0, 0, 0]), value.subarray(5)])
    equal((await fails(producer.send({ topic, messages: [{ value: other }] }))).type, 'INVALID_RECORD', 'the error')
  } finally {
    await Promise.all([admin.disconnect(), producer.disconnect()])
  }
}

for (const [type, schema] of Object.entries(schemas)) {
  check(`@kafkajs/confluent-schema-registry: ${type}`, async () => {
    const connect = () => new SchemaRegistry({ host: url, auth: { username: 'guest', password: 'guest' } })
    const topic = fresh('schemas')
    const { id } = await connect().register({ type, schema }, { subject: `${topic}-value` })
    equal(await connect().getLatestSchemaId(`${topic}-value`), id, 'the newest id')
    const value = await connect().encode(id, { id: 7 })
    equal((await connect().decode(value)).id, 7, 'the decoded value')
    // This client leaves out the indexes of a Protobuf message, so only its id can be checked.
    await store(topic, type === 'PROTOBUF' ? 'id' : 'payload', value)
  })
}

const { SerdeType, AvroSerializer, AvroDeserializer, JsonSerializer, JsonDeserializer } = confluent
const connect = () =>
  new confluent.SchemaRegistryClient({ baseURLs: [url], basicAuthCredentials: { credentialsSource: 'USER_INFO', userInfo: 'guest:guest' } })

for (const [schemaType, Serializer, Deserializer] of [['AVRO', AvroSerializer, AvroDeserializer], ['JSON', JsonSerializer, JsonDeserializer]]) {
  check(`@confluentinc/schemaregistry: ${schemaType}`, async () => {
    const topic = fresh('schemas')
    await connect().register(`${topic}-value`, { schemaType, schema: schemas[schemaType] })
    const value = await new Serializer(connect(), SerdeType.VALUE, { useLatestVersion: true }).serialize(topic, { id: 7 })
    equal((await new Deserializer(connect(), SerdeType.VALUE, {}).deserialize(topic, value)).id, 7, 'the decoded value')
    await store(topic, 'payload', value)
  })
}

check('@confluentinc/schemaregistry: PROTOBUF that was registered as text', async () => {
  const topic = fresh('schemas')
  const id = await connect().register(`${topic}-value`, { schemaType: 'PROTOBUF', schema: schemas.PROTOBUF })
  const value = Buffer.from([0, 0, 0, 0, 0, 0, 8, 7])
  value.writeUInt32BE(id, 1)
  equal((await new confluent.ProtobufDeserializer(connect(), SerdeType.VALUE, {}).deserialize(topic, value)).id, 7, 'the decoded value')
  await store(topic, 'payload', value)
})

run()
