// The pages agree with what the clients get.
const { equal, until } = require('../clients/node/checks')
const { amqp, api, fill, kafka, numbered, take } = require('./broker')
const { scene } = require('./scene')

const onTopic = (topic, action, query) => api('POST', ['polylog', 'topics', '/', topic, action], undefined, query)
const records = async topic => (await api('GET', ['polylog', 'topics', '/', topic])).records

async function work(channel, queue, n) {
  for (let i = 0; i < n; i++) channel.ack(await take(channel, queue))
  await until('the deletion', async () => (await records(queue)) === 0)
}

scene('a running group that has missed records is named', async tab => {
  const channel = await amqp()
  const put = n => fill(channel, 'raced', numbered(n), { 'x-ack-policy': 'delete' })
  await put(2)
  const consumer = await kafka('consumer', 'checks', { groupId: 'inspectors' })
  let got = 0
  await consumer.subscribe({ topic: 'raced', fromBeginning: true })
  await consumer.run({ eachMessage: async () => void got++ })
  await until('the first records', () => got === 2)
  let fetches = 0
  consumer.pause([{ topic: 'raced' }])
  consumer.on(consumer.events.FETCH_START, () => fetches++)
  await until('the end of the running fetch', () => fetches > 0)
  await put(8)
  await work(channel, 'raced', 10)
  await put(1)
  consumer.resume([{ topic: 'raced' }])
  await until('the last record', () => got === 3)

  await tab.go('groups', { filter: 'inspectors' })
  await tab.seesSoon(/inspectors .*raced 1 0 8 missed/)
  await tab.go('topics', '/', 'raced')
  await tab.sees(/inspectors 11 8 missed/, tab.card('Offsets'))
  await tab.go('')
  await tab.seesSoon('(group "inspectors")')

  await consumer.disconnect()
  await api('POST', ['polylog', 'groups', '/', 'inspectors', 'reset', 'raced'], undefined, { to: 'latest' })
  const { topics } = await api('GET', ['polylog', 'groups', '/', 'inspectors'])
  equal(topics[0].partitions[0].missed ?? 0, 0, 'the missed records after a reset')
})

scene('a deleted queue whose records stay for a group has a page, and can be deleted there', async tab => {
  const channel = await amqp()
  await fill(channel, 'remains', numbered(3), { 'x-ack-policy': 'until-read' })
  await api('POST', ['polylog', 'groups', '/', 'late-readers', 'reset', 'remains'], undefined, { to: 'earliest' })
  await channel.deleteQueue('remains')
  await tab.go('topics', '/', 'remains')
  await tab.sees('deleted queue')
  await tab.press('Delete')
  await tab.sees('3 unread records', tab.dialog)
  await tab.submit('Delete')
})

scene('a group has missed nothing after a rollback', async tab => {
  const channel = await amqp()
  await fill(channel, 'returned', [], { 'x-ack-policy': 'delete' })
  await onTopic('returned', 'move', { 'to-group': 'retirees' })
  await onTopic('returned', 'move', { 'from-group': 'retirees' })
  await fill(channel, 'returned', numbered(4), { 'x-ack-policy': 'delete' })
  await work(channel, 'returned', 4)
  await tab.go('groups', { filter: 'retirees', vhost: '/' })
  await tab.sees(/^retirees ?rolled back returned 0 0$/, tab.main.locator('tbody'))
})

scene('the list of queues and the route tester show a cutover to topics, and its rollback', async tab => {
  const channel = await amqp()
  await channel.assertExchange('switched', 'topic')
  await fill(channel, 'tolls', [])
  await channel.bindQueue('tolls', 'switched', 'toll.paid')
  await api('PUT', ['polylog', 'exchanges', '/', 'switched', 'pairing'], undefined, { 'topic-per': 'key' })
  await onTopic('tolls', 'move', { 'to-group': 'tollers', topics: 'toll.paid' })
  for (const body of numbered(7)) channel.publish('switched', 'toll.paid', Buffer.from(body))
  await channel.waitForConfirms()

  await tab.go('queues', { filter: 'tolls' })
  await tab.sees(/tolls ?cut over to tollers .* 0 0 0 7 /)
  await tab.go('exchanges', '/', 'switched', { try: true, key: 'toll.paid' })
  await tab.sees('reaches 1 queue tolls is cut over to tollers', tab.card('Routes'))
  await tab.sees(/^toll.paid toll.paid Unbind$/, tab.card('Routes').locator('li.taken'))

  await onTopic('tolls', 'move', { 'from-group': 'tollers' })
  await tab.seesSoon('reaches 2 queues', tab.card('Routes'))
  await tab.go('groups', { filter: 'tollers' })
  await tab.sees(/^tollers ?rolled back/, tab.main.locator('tbody'))

  // The topic still gets the messages, but the stopped group does not fall behind.
  const lags = async () => (await api('GET', ['polylog', 'groups', '/', 'tollers', 'history'])).lag
  channel.publish('switched', 'toll.paid', Buffer.from('later'))
  await channel.waitForConfirms()
  const samples = (await lags()).length
  await until('another sample', async () => (await lags()).length > samples)
  equal((await lags()).at(-1), 0, 'the sampled lag')
})

scene('following counts the messages that a worker has taken first', async tab => {
  const channel = await amqp()
  await fill(channel, 'snatched', [], { 'x-ack-policy': 'delete' })
  await tab.go('topics', '/', 'snatched', 'messages')
  await tab.press('Follow live')
  await tab.sees('Following')
  await tab.press('Stop')
  await fill(channel, 'snatched', numbered(50), { 'x-ack-policy': 'delete' })
  await work(channel, 'snatched', 50)
  await tab.press('Continue')
  await tab.sees('50 were consumed or deleted before they could be shown')
})

scene('a slow view shows its age', async tab => {
  const age = tab.page.locator('.age')
  const slowly = async route => route.continue(await new Promise(resolve => setTimeout(resolve, 1000)))
  await tab.page.route('**/api/vhosts?*', slowly)
  await tab.go('vhosts')
  await tab.page.unroute('**/api/vhosts?*')
  equal(await age.isVisible(), false, 'whether a fresh view shows its age')
  await age.waitFor()
  await tab.sees(/Updated 1\d s ago/, age)
  await tab.press('Refresh', age)
  await age.waitFor({ state: 'hidden' })
})
