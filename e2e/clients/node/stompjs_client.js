// STOMP over WebSocket with @stomp/stompjs, in Node.js and in Chromium. With BEYOND_RABBITMQ in its environment it also sends bytes that are no
// text, and runs the page of docs/develop/stomp.md, which reads a Kafka topic. Its packages are in stomp/package.json.
'use strict'
const fs = require('node:fs')
const http = require('node:http')
const path = require('node:path')
const { once } = require('node:events')
const { Client } = require('@stomp/stompjs')
const { Kafka, logLevel, Partitioners } = require('kafkajs')
const { WebSocket } = require('ws')
const { Tab } = require('../../page/browser')
const { KAFKA, check, equal, fresh, run, until } = require('./checks')

const brokerURL = `ws://${process.env.STOMP_WS_ADDRESS}/ws`
const connectHeaders = { login: 'guest', passcode: 'guest' }

const highByte = process.env.BEYOND_RABBITMQ ? 0xff : 0x7f

const connect = (protocols = ['v12.stomp'], options = {}) =>
  new Promise((resolve, reject) => {
    const client = new Client({
      webSocketFactory: () => new WebSocket(brokerURL, protocols),
      connectHeaders,
      reconnectDelay: 0,
      onConnect: () => resolve(client),
      onStompError: frame => reject(new Error(frame.body)),
      onWebSocketError: reject,
      ...options,
    })
    client.activate()
  })

// subscribe returns the list in which the messages will arrive.
async function subscribe(client, destination, headers = {}) {
  const messages = []
  await new Promise(resolve => {
    client.watchForReceipt(destination, resolve)
    client.subscribe(destination, m => messages.push(m), { ...headers, receipt: destination })
  })
  return messages
}

// open shows a page beside the library in a tab.
async function open(html) {
  const library = fs.readFileSync(path.join(__dirname, '../../../bin/clients/stomp-node/node_modules/@stomp/stompjs/bundles/stomp.umd.min.js'))
  const server = http.createServer((request, response) => response.end(request.url.endsWith('.js') ? library : html)).listen(0, '127.0.0.1')
  await once(server, 'listening')
  return Tab.open(`http://127.0.0.1:${server.address().port}/`)
}

function checkLibrary() {
  check('text and bytes arrive, with and without a subprotocol', async () => {
    for (const protocols of [['v12.stomp', 'v11.stomp'], []]) {
      const client = await connect(protocols)
      const destination = `/topic/${fresh('stomp')}`
      const messages = await subscribe(client, destination)
      const bytes = Uint8Array.from({ length: 300_000 }, (_, i) => i % (highByte + 1))
      client.publish({ destination, body: 'grüner Tee', headers: { note: 'a:b' } })
      client.publish({ destination, binaryBody: bytes })
      await until('two messages', () => messages.length === 2)
      equal([messages[0].body, messages[0].headers.note], ['grüner Tee', 'a:b'], 'the text')
      equal(Buffer.compare(messages[1].binaryBody, bytes), 0, 'the difference of the bytes')
      await client.deactivate()
    }
  })

  check('a frame may come in several messages', async () => {
    const client = await connect(undefined, { splitLargeFrames: true, maxWebSocketChunkSize: 100 })
    const [destination, body] = [`/queue/${fresh('stomp')}`, 'x'.repeat(5000)]
    const messages = await subscribe(client, destination)
    client.publish({ destination, body })
    equal((await until('the message', () => messages[0])).body, body, 'the body')
    await client.deactivate()
  })

  check('a message comes again after NACK, and a transaction acknowledges it', async () => {
    const client = await connect()
    const destination = `/queue/${fresh('stomp')}`
    const messages = await subscribe(client, destination, { ack: 'client-individual', 'prefetch-count': '1' })
    for (const body of ['first', 'second']) client.publish({ destination, body })
    ;(await until('the message', () => messages[0])).nack()
    const transaction = client.begin()
    ;(await until('its return', () => messages[1])).ack({ transaction: transaction.id })
    transaction.commit()
    await until('the next message', () => messages[2])
    equal(messages.map(m => `${m.body} ${m.headers.redelivered}`), ['first false', 'first true', 'second false'], 'the deliveries')
    await client.deactivate()
  })

  check('a page in Chromium gets text and bytes', async () => {
    const tab = await open('<!doctype html><script src="stomp.js"></script>')
    const got = await tab.page.evaluate(
      ({ destination, highByte, ...options }) =>
        new Promise(resolve => {
          const [client, sizes] = [new StompJs.Client(options), []]
          client.onConnect = () => {
            client.subscribe(destination, m => sizes.push(m.binaryBody.length) === 2 && resolve(sizes))
            client.publish({ destination, body: 'é' })
            client.publish({ destination, binaryBody: Uint8Array.of(highByte, 0, highByte) })
          }
          client.activate()
        }),
      { brokerURL, connectHeaders, highByte, destination: `/topic/${fresh('stomp')}` },
    )
    equal([got, tab.mishaps], [[2, 3], []], 'the sizes and the errors')
    await tab.close()
  })
}

function checkGuide() {
  check('the page follows a Kafka topic, and goes on after a reload', async () => {
    const [kafka, topic] = [new Kafka({ brokers: [KAFKA], logLevel: logLevel.NOTHING }), fresh('prices')]
    const [admin, producer] = [kafka.admin(), kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner })]
    await admin.createTopics({ topics: [{ topic, numPartitions: 2 }] })
    await producer.connect()
    const produce = (partition, value) => producer.send({ topic, messages: [{ partition, value }] })
    await produce(0, 'a')
    await produce(0, 'b')

    const [, html] = /```html\n(.*?)```/s.exec(fs.readFileSync(path.join(__dirname, '../../../docs/develop/stomp.md'), 'utf8'))
    const tab = await open(html.replace('ws://127.0.0.1:15674/ws', brokerURL).replace('/queue/prices', `/queue/${topic}`))
    const shows = async (...want) => {
      await tab.page.locator('li').nth(want.length - 1).waitFor()
      equal((await tab.page.locator('li').allTextContents()).sort(), want, 'the list')
    }
    await shows('a', 'b')
    await tab.page.goto('about:blank')
    await produce(0, 'c')
    await produce(1, 'd')
    await tab.page.goto(tab.home)
    await shows('c', 'd')
    await tab.page.reload()
    await produce(1, 'e')
    await shows('e')
    equal(tab.mishaps, [], 'the errors')
    await tab.close()
  })
}

checkLibrary()
if (process.env.BEYOND_RABBITMQ) checkGuide()
open('').then(run) // the browser's start does not count against a check's time
