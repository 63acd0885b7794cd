// Checks with MQTT.js, in MQTT 3.1.1 and 5, over TCP and WebSocket.
'use strict'
const { randomBytes } = require('node:crypto')
const mqtt = require('mqtt')
const { check, equal, fresh, run, until } = require('./checks')

const urls = { TCP: `mqtt://${process.env.MQTT_ADDRESS}` }
if (process.env.MQTT_WS_ADDRESS) urls.WebSocket = `ws://${process.env.MQTT_WS_ADDRESS}/mqtt`

// connect returns a client whose take(n) waits for the next n messages.
const connect = async (options, url = urls.TCP) => {
  const client = mqtt.connect(url, { protocolVersion: 5, reconnectPeriod: 0, ...options })
  const inbox = []
  client.on('message', (topic, _, packet) => inbox.push({ ...packet, topic }))
  client.take = async n => {
    await until(`${n} messages`, () => inbox.length >= n)
    return inbox.splice(0, n)
  }
  await new Promise((resolve, reject) => client.once('connect', resolve).on('error', reject))
  return client
}

const texts = messages => messages.map(m => String(m.payload))
const numbered = n => Array.from({ length: n }, (_, i) => String(i))

for (const [transport, url] of Object.entries(urls)) {
  for (const [version, protocolVersion] of [['3.1.1', 4], ['5', 5]]) {
    const how = `(${version}, ${transport})`

    check(`messages of each QoS come whole and in order ${how}`, async () => {
      const topic = `${fresh('order')}/a`
      const [sender, receiver] = [await connect({ protocolVersion }, url), await connect({ protocolVersion }, url)]
      await receiver.subscribeAsync(topic, { qos: 2 })
      for (const qos of [0, 1, 2]) {
        const sent = [...numbered(15), '', randomBytes(qos * 50_000).toString('hex')]
        await Promise.all(sent.map(text => sender.publishAsync(topic, text, { qos })))
        const got = await receiver.take(sent.length)
        equal([texts(got), got[0].qos], [sent, qos], 'the messages and their QoS')
      }
    })

    check(`a broken connection leaves a will and resumes its session ${how}`, async () => {
      const root = fresh('device')
      const session = { protocolVersion, clientId: root, clean: false, properties: { sessionExpiryInterval: 300 } }
      const office = await connect()
      await office.subscribeAsync(`${root}/status`, { qos: 1 })
      const device = await connect({ ...session, will: { topic: `${root}/status`, payload: 'offline', qos: 1 } }, url)
      await device.subscribeAsync(`${root}/commands/#`, { qos: 1 })
      device.stream.destroy()
      equal(texts(await office.take(1)), ['offline'], 'the will')
      for (const text of numbered(5)) await office.publishAsync(`${root}/commands/led`, text, { qos: 1 })
      equal(texts(await (await connect(session, url)).take(5)), numbered(5), 'the missed commands')
    })
  }
}

check('a request is answered on its response topic', async () => {
  const [service, responseTopic, correlationData] = [fresh('service'), `${fresh('answers')}/1`, randomBytes(16)]
  const [server, caller] = [await connect(), await connect()]
  await server.subscribeAsync(service, { qos: 1 })
  await caller.subscribeAsync(responseTopic, { qos: 1 })
  await caller.publishAsync(service, 'ping', { qos: 1, properties: { responseTopic, correlationData } })
  const [{ properties: asked }] = await server.take(1)
  await server.publishAsync(asked.responseTopic, 'pong', { qos: 1, properties: { correlationData: asked.correlationData } })
  const [answer] = await caller.take(1)
  equal([String(answer.payload), answer.properties.correlationData], ['pong', correlationData], 'the answer')
})

check('topics survive aliases in both directions', async () => {
  const root = fresh('alias')
  const client = await connect({ autoAssignTopicAlias: true, properties: { topicAliasMaximum: 2 } })
  await client.subscribeAsync(`${root}/+`, { qos: 1 })
  for (const level of 'aabacbcca') {
    await client.publishAsync(`${root}/${level}`, '', { qos: 1 })
    equal((await client.take(1))[0].topic, `${root}/${level}`, 'the topic')
  }
})

check('a receive maximum of 1 still gets every message', async () => {
  const topic = fresh('window')
  const [sender, receiver] = [await connect(), await connect({ properties: { receiveMaximum: 1 } })]
  await receiver.subscribeAsync(topic, { qos: 1 })
  await Promise.all(numbered(15).map(text => sender.publishAsync(topic, text, { qos: 1 })))
  equal(texts(await receiver.take(15)), numbered(15), 'the messages')
})

check('a wildcard gets the retained message of every topic', async () => {
  const root = fresh('retained')
  const client = await connect()
  for (const n of numbered(50)) await client.publishAsync(`${root}/${n}/state`, n, { qos: 1, retain: true })
  await client.subscribeAsync(`${root}/+/state`, { qos: 1 })
  equal(texts(await client.take(50)).sort(), numbered(50).sort(), 'the retained messages')
})

run()
