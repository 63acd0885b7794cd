const { equal, fails } = require('../clients/node/checks')
const { amqp, api, closeClients, depth, fill, numbered, take } = require('./broker')
const { scene } = require('./scene')

const reached = tab => tab.main.locator('.taken > .branch a')

scene('an exchange is created, bound, published to, unbound and deleted', async tab => {
  const channel = await amqp()
  await fill(channel, 'bound', [])
  await tab.go('exchanges')
  await tab.press('New exchange')
  await tab.submit('Create', { Name: 'shop', Type: { choose: 'topic' } })
  await tab.press('Bind')
  await tab.submit('Bind', { Destination: 'bound', 'Binding key': 'order.#' })
  await tab.press('Publish')
  const refused = await fails(tab.submit('Publish', { 'Routing key': 'other', Body: 'hello' }))
  equal(refused.message, 'The message was not routed to any queue, and was dropped.', 'the answer')
  await tab.submit('Publish', { 'Routing key': 'order.new' })
  equal(String((await take(channel, 'bound')).content), 'hello', 'the message')
  await tab.press('Unbind')
  await tab.submit('Unbind')
  await tab.sees('No binding')

  await tab.go('topics', '/', 'bound')
  await tab.press('Bind')
  await tab.submit('Bind', { 'From exchange': 'shop', 'Binding key': 'a/b %~' })
  await tab.sees('shop a/b %~', tab.card('Bindings'))
  await tab.press('Unbind')
  await tab.submit('Unbind')
  equal(await api('GET', ['exchanges', '/', 'shop', 'bindings', 'source']), [], 'the bindings')

  await tab.go('exchanges', '/', 'shop')
  await tab.press('Delete')
  await tab.submit('Delete')
  equal(await api('GET', ['exchanges', '/', 'shop']), undefined, 'the exchange')
})

scene('a routing key is tried on the picture, through a cycle and an alternate exchange', async tab => {
  const channel = await amqp()
  await channel.assertExchange('rest', 'fanout')
  await channel.assertExchange('front', 'topic', { alternateExchange: 'rest' })
  await channel.assertExchange('back', 'headers')
  await channel.bindExchange('back', 'front', 'eu.*')
  await channel.bindExchange('front', 'back', '', { never: true })
  for (const [queue, ...binding] of [
    ['asia', 'front', 'asia.*'],
    ['urgent', 'back', '', { urgent: true }],
    ['lost', 'rest', ''],
  ]) {
    await fill(channel, queue, [])
    await channel.bindQueue(queue, ...binding)
  }
  await tab.go('exchanges', '/', 'front')
  await tab.fill({ 'Try a routing key': 'eu.de', 'With headers': 'urgent = true' }, tab.main)
  await tab.press('Try')
  await tab.sees(/^back urgent$/, reached(tab))
  await tab.sees('reaches 1 queue')
  await tab.fill({ 'Try a routing key': 'moon' }, tab.main)
  await tab.press('Try')
  await tab.sees(/^rest lost$/, reached(tab))
  equal([await depth(channel, 'urgent'), await depth(channel, 'lost')], [0, 0], 'what trying has published')
})

scene('a policy says what it may cut, is named as the origin of a setting, and is changed and deleted', async tab => {
  const channel = await amqp()
  await fill(channel, 'ruled', numbered(9), { 'x-max-length': 100 })
  await tab.go('policies')
  await tab.press('New policy')
  await tab.submit('Save', { Name: 'short', Pattern: '^ruled$', Definition: 'max-length = 4' })
  await tab.sees('"ruled" drops 5 ready messages', tab.dialog)
  equal(await depth(channel, 'ruled'), 9, 'the depth before the answer')
  await tab.submit('Save')
  await tab.go('topics', '/', 'ruled')
  await tab.seesSoon('Ready 4')
  await tab.sees('max-length 4 instead of 100 by argument policy short', tab.card('Settings'))

  await tab.go('policies')
  await tab.press('Change')
  await tab.submit('Save', { Priority: 3 })
  const { priority, definition } = await api('GET', ['policies', '/', 'short'])
  equal([priority, definition], [3, { 'max-length': 4 }], 'the policy')
  await tab.press('Delete')
  await tab.submit('Delete')
  await tab.sees('No policies')

  await tab.press('Operator policies')
  await tab.press('New operator policy')
  await tab.submit('Save', { Name: 'bound', Pattern: '^nothing$', Definition: 'message-ttl = 1000' })
  equal((await api('GET', ['operator-policies', '/', 'bound'])).pattern, '^nothing$', 'the operator policy')
})

scene('a paired exchange shows its services and broken paths, and folds 150 topics', async tab => {
  await api('PUT', ['vhosts', 'paired'])
  const channel = await amqp('shop', 'paired')
  await channel.assertExchange('events', 'topic')
  for (const queue of ['billing', '<b>audit']) await channel.assertQueue(queue)
  for (let i = 0; i < 150; i++) await channel.bindQueue(i < 30 ? 'billing' : '<b>audit', 'events', `e${i}`)
  const own = (method, [kind, ...parts], query) => api(method, ['polylog', kind, 'paired', ...parts], undefined, query)
  await own('PUT', ['exchanges', 'events', 'pairing'], { 'topic-per': 'key' })
  await own('POST', ['topics', 'billing', 'move'], { 'to-group': 'invoices', topics: 'auto' })
  channel.publish('events', 'e1', Buffer.from('1'))
  await channel.unbindQueue('e2', 'events', 'e2')

  await tab.go('exchanges', 'paired', 'events')
  const picture = tab.card('Switch to Kafka')
  await tab.seesSoon(/30 topics.*invoices\s*lag 1, 0 members.*billing\s*reads a broken topic/, picture)
  for (const text of ['1 of 2 services on Kafka', '"e2" has lost its binding', '149 topics', '<b>audit']) {
    await tab.sees(text, picture)
  }
  await tab.go('')
  await closeClients()
  await api('DELETE', ['vhosts', 'paired'])
})

scene('the plan has commands to copy, and names the AMQP publishers', async tab => {
  await api('PUT', ['vhosts', 'planned'])
  const channel = await amqp('shop', 'planned')
  await channel.assertExchange('events', 'topic')
  await channel.assertQueue('<b>a b')
  await channel.bindQueue('<b>a b', 'events', 'order.*')
  channel.publish('events', 'order.paid', Buffer.from('{}'), { contentType: 'application/json' })

  await tab.go('exchanges', { vhost: 'planned' })
  await tab.main.getByRole('link', { name: 'Plan the switch to Kafka' }).click()
  await tab.seesSoon(/order\.paid\s*guest.*application\/json\s*order\.\*/, tab.card('Recent AMQP publishers'))
  await tab.page.context().grantPermissions(['clipboard-read'])
  await tab.card('2. Consumers').getByRole('button', { name: 'Copy' }).first().click()
  equal(
    await tab.page.evaluate(() => navigator.clipboard.readText()),
    "polylog move '<b>a b' -to-group '<b>a b' -topics events.order.any -vhost planned",
  )
  await tab.go('')
  await closeClients()
  await api('DELETE', ['vhosts', 'planned'])
})
