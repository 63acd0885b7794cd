const { amqp, api, commit, fill, kafka, take } = require('./broker')
const { scene } = require('./scene')

scene('a trace finds a message by its id, and leads to it and to its holder', async tab => {
  const channel = await amqp('<b>billing-3')
  await fill(channel, 'rejects', [])
  await fill(channel, 'sought', ['other'], {
    'x-ack-policy': 'delete',
    'x-dead-letter-exchange': '',
    'x-dead-letter-routing-key': 'rejects',
  })
  await take(channel, 'sought')
  for (const body of ['first', 'second']) channel.sendToQueue('sought', Buffer.from(body), { messageId: 'order-4711' })
  await channel.waitForConfirms()
  await commit(await kafka('admin'), 'auditors', 'sought', 0)
  channel.reject(await take(channel, 'sought'), false)
  channel.nack(await take(channel, 'sought'))
  await take(channel, 'sought')

  await tab.go('trace')
  await tab.fill({ ID: 'order-4711' }, tab.main)
  await tab.press('Search')
  await tab.sees(/2 messages found .*A deleted record leaves no trace/, tab.card('Search'))
  await tab.sees(/rejected in sought \(message-id\) .*the queue ready no consumer/, tab.card('rejects'))
  const lines = /the queue held by <b>billing-3 for \d+ s, delivered 2 times group auditors not read yet 1 before it/
  await tab.sees(lines, tab.card('sought'))
  await tab.press('0:2', tab.card('sought'))
  await tab.sees(lines, tab.card('Readers'))
  await tab.press('<b>billing-3')
  await tab.sees('<b>billing-3', tab.main.locator('h1'))

  await tab.go('topics', '/', 'sought')
  await tab.sees(/<b>billing-3 ?received .* delivered up to 2 times/, tab.card('Consumers'))
  await tab.sees(/Nacked or released by a consumer ?1/, tab.card('Requeued messages'))
  await tab.go('trace', { id: 'order-4711', since: 'never' })
  await tab.sees("'since' must be all, or a duration", tab.card('Search'))
})

scene('a trace does not call a message read that a group has only passed', async tab => {
  const channel = await amqp()
  await fill(channel, 'leapt', [])
  channel.sendToQueue('leapt', Buffer.from('unseen'), { messageId: 'order-4712' })
  await channel.waitForConfirms()
  await commit(await kafka('admin'), 'leapers', 'leapt', 1)
  await tab.go('trace', { id: 'order-4712' })
  await tab.sees('group leapers passed committed beyond it', tab.card('leapt'))
})

scene('a capture topic is marked in its view, in a tried route and in a trace', async tab => {
  const channel = await amqp()
  await channel.assertExchange('tapped', 'direct')
  await api('PUT', ['polylog', 'topics', '/', 'tap'], undefined, { setting: 'capture.exchanges=^tapped$|<b>' })
  channel.publish('tapped', 'k', Buffer.from('m'), { messageId: 'tapped-1' })
  await channel.waitForConfirms()

  await tab.go('topics', '/', 'tap')
  await tab.sees('whose exchange matches ^tapped$|<b>')
  await tab.go('exchanges', '/', 'tapped')
  await tab.press('Try')
  await tab.sees('captured by tap')
  await tab.go('trace')
  await tab.fill({ ID: 'tapped-1' }, tab.main)
  await tab.press('Search')
  await tab.sees('in a capture topic', tab.card('tap'))
  await api('DELETE', ['polylog', 'topics', '/', 'tap'])
})
