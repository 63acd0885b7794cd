// The broker from behind the page: clients of the three protocols, its API, and the stage.
const net = require('node:net')
const amqplib = require('amqplib')
const { Kafka, Partitioners, logLevel } = require('kafkajs')
const mqttjs = require('mqtt')
const { AMQP, KAFKA, until } = require('../clients/node/checks')

let opened = []

/** Closes the clients that a check has opened. */
async function closeClients() {
  const closers = opened
  opened = []
  await Promise.allSettled(closers.map(close => close()))
}

/** Returns a channel with confirms, on a connection of its own. */
async function amqp(name = 'checks', vhost = '/', broker = AMQP) {
  const connection = await amqplib.connect(`amqp://guest:guest@${broker}/${encodeURIComponent(vhost)}`, {
    clientProperties: { connection_name: name },
    noDelay: true,
  })
  connection.on('error', () => {}) // the call that it ends fails too
  opened.push(() => connection.close())
  return connection.createConfirmChannel()
}

/** Declares a queue and puts messages into it. */
async function fill(channel, queue, bodies, args = {}) {
  await channel.assertQueue(queue, { durable: true, arguments: args })
  for (const body of bodies) channel.sendToQueue(queue, Buffer.from(body))
  await channel.waitForConfirms()
}

const take = (channel, queue) => until(`a message of ${queue}`, () => channel.get(queue))
const depth = async (channel, queue) => (await channel.checkQueue(queue)).messageCount
const numbered = (n, word = 'm') => Array.from({ length: n }, (_, i) => `${word}${i}`)

/** Returns a connected admin, producer or consumer. */
async function kafka(role, clientId = 'checks', options = {}) {
  const all = new Kafka({ clientId, brokers: [KAFKA], logLevel: logLevel.NOTHING })
  const client = all[role]({ createPartitioner: Partitioners.DefaultPartitioner, maxWaitTimeInMs: 200, ...options })
  await client.connect()
  opened.push(() => client.disconnect())
  return client
}

/** Commits a group's offset in each partition of a topic. */
const commit = (admin, groupId, topic, ...offsets) =>
  admin.setOffsets({
    groupId,
    topic,
    partitions: offsets.map((offset, partition) => ({ partition, offset: String(offset) })),
  })

async function mqtt(clientId, options = {}) {
  const client = await mqttjs.connectAsync(`mqtt://${process.env.MQTT_ADDRESS}`, {
    clientId,
    protocolVersion: 5,
    reconnectPeriod: 0,
    ...options,
  })
  client.on('error', () => {}) // as above
  opened.push(() => client.endAsync(true))
  return client
}

/** Subscribes by STOMP, and returns a function for all that the client has got. */
async function stomp(destination) {
  const { hostname, port } = new URL(`tcp://${process.env.STOMP_ADDRESS}`)
  const socket = net.connect(port, hostname)
  let got = ''
  socket.on('data', bytes => (got += bytes))
  socket.on('error', () => {}) // as above
  opened.push(() => socket.destroy())
  socket.write('CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest\n\n\0')
  socket.write(`SUBSCRIBE\nid:0\ndestination:${destination}\nreceipt:0\n\n\0`)
  await until('the receipt', () => got.includes('RECEIPT'))
  return () => got
}

/** The options of an MQTT client whose session outlasts it. */
const lasting = { clean: false, properties: { sessionExpiryInterval: 86_400 } }

async function call(url, request) {
  const response = await fetch(url, request)
  const text = await response.text()
  if (response.status === 404) return undefined
  if (!response.ok) throw new Error(`${url}: ${response.status} ${text}`)
  return text && JSON.parse(text)
}

/** Calls the API as guest. It returns undefined for what does not exist. */
const api = (method, parts, body, query = {}) =>
  call(
    `http://${process.env.HTTP_ADDRESS}/api/${parts.map(encodeURIComponent).join('/')}?${new URLSearchParams(query)}`,
    {
      method,
      // The broker is restarted, so a connection that is kept may be dead.
      headers: { Authorization: `Basic ${btoa('guest:guest')}`, Connection: 'close' },
      body: body && JSON.stringify(body),
    },
  )

const stage = path => call(`${process.env.STAGE_URL}/${path}`, { method: 'POST' })

module.exports = { amqp, api, closeClients, commit, depth, fill, kafka, lasting, mqtt, numbered, stage, stomp, take }
