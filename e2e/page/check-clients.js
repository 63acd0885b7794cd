const { equal, until } = require('../clients/node/checks')
const { amqp, api, kafka, lasting, mqtt, stomp } = require('./broker')
const { scene } = require('./scene')

scene('the clients of all protocols are in one list, and each can be closed', async tab => {
  const [channel, admin, device] = await Promise.all([amqp('listed-a'), kafka('admin', 'listed-k'), mqtt('listed-m')])
  await admin.listTopics()
  let reason = ''
  channel.connection.on('close', error => (reason = error.message))
  await tab.go('clients', { filter: 'listed-', sort: 'user_provided_name' })
  await tab.seesSoon(/listed-a .*AMQP 0-9-1.* listed-k .*Kafka.* listed-m .*MQTT 5-0/)

  await tab.press('Close', tab.row('listed-m'))
  await tab.submit('Close the connection')
  await until('the end of the MQTT connection', () => !device.connected)

  const { name } = (await api('GET', ['connections'])).find(c => c.user_provided_name === 'listed-k')
  await tab.go('clients', name)
  await tab.press('Close')
  await tab.submit('Close the connection')
  await until('the end of the Kafka connection', async () => !(await api('GET', ['connections', name])))

  await tab.press('listed-a')
  await tab.sees('product amqplib')
  await tab.sees('confirms', tab.card('Channels'))
  await tab.press('Close')
  await tab.submit('Close the connection', { Reason: 'Störung' })
  await until('the reason at the AMQP client', () => reason.includes('Störung'))
})

scene('a client of STOMP is counted, listed and closed', async tab => {
  const got = await stomp('/topic/news')
  await tab.go('')
  await tab.seesSoon(/1 client/, tab.card('STOMP'))
  await tab.go('clients')
  await tab.seesSoon(/STOMP 1\.2/)
  await tab.press('Close', tab.row('STOMP 1.2'))
  await tab.submit('Close the connection')
  await until('the ERROR', () => got().includes('connection_forced'))
})

scene('an MQTT session and a retained message are shown and deleted', async tab => {
  const device = await mqtt('sleeper', lasting)
  await device.subscribeAsync('house/+/light', { qos: 1 })
  await device.publishAsync('house/hall/door', 'open', {
    qos: 1,
    retain: true,
    properties: { contentType: 'text/plain' },
  })
  await device.endAsync()

  await tab.go('sessions', { filter: 'sleeper' })
  await tab.seesSoon(/sleeper away .*house\/\+\/light in 24 h/)
  await tab.press('sleeper')
  await tab.sees('house/+/light 1', tab.card('Subscriptions'))
  const lamp = await mqtt('lamp')
  for (const state of ['on', 'off']) await lamp.publishAsync('house/hall/light', state, { qos: 1 })
  // The retained message matches no filter, so the saved position may be before or after it.
  await tab.seesSoon(/^house [23]$/, tab.card('Backlog').locator('tbody'))
  await tab.press('Delete')
  await tab.sees('1 subscription', tab.dialog)
  await tab.submit('Delete')
  equal(await api('GET', ['polylog', 'sessions', '/', 'sleeper']), undefined, 'the session')

  await tab.press('Retained messages')
  await tab.press('house/hall/door')
  await tab.sees(/open .*content type text\/plain/)
  await tab.press('Delete')
  await tab.submit('Delete')
  await tab.sees('No retained messages')
})
