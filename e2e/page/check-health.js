const { equal } = require('../clients/node/checks')
const { amqp, api, commit, fill, kafka, mqtt, numbered, stage } = require('./broker')
const { scene } = require('./scene')

/** Matches a rate above 0. */
const flowing = String.raw`(?!0/s)[\d.]+K?/s`

/** Repeats a step while the page is looked at, because a rate is above 0 only while messages flow. */
async function during(step, look) {
  let going = true
  const traffic = (async () => {
    while (going) {
      await step()
      await new Promise(resolve => setTimeout(resolve, 200))
    }
  })()
  try {
    await look()
  } finally {
    going = false
    await traffic
  }
}

scene('a queue that is only read has no Out, in the lists and in its own view', async tab => {
  const [channel, reader] = await Promise.all([amqp(), kafka('consumer', 'auditor', { groupId: 'onlookers' })])
  await fill(channel, 'stuck', ['a'])
  await reader.subscribe({ topic: 'stuck' })
  await reader.run({ eachBatch: async () => {} })
  await during(
    () => fill(channel, 'stuck', numbered(3)),
    async () => {
      for (const list of ['topics', 'queues']) {
        await tab.go(list, { filter: 'stuck' })
        await tab.seesSoon(new RegExp(`no consumers .* ${flowing} 0/s ${flowing} read$`), tab.row('stuck'))
      }
      await tab.press('stuck')
      await tab.seesSoon(new RegExp(`no consumers .*Out 0/s delivered to consumers Read ${flowing} by Kafka and MQTT`))
      await channel.prefetch(1)
      await channel.consume('stuck', () => {})
      await tab.seesSoon('consumers busy', tab.main.locator('.heading'))
    },
  )
  await api('DELETE', ['queues', '/', 'stuck'])
})

scene('the overview marks a long queue that nobody consumes', async tab => {
  await fill(await amqp(), 'forgotten', numbered(5000))
  await tab.go('')
  await tab.seesSoon(/forgotten ?no consumers 0 5,000/, tab.card('Longest queues'))
  await api('DELETE', ['queues', '/', 'forgotten'])
})

scene('Out of a topic counts what MQTT subscribers get', async tab => {
  const device = await mqtt('gauge')
  await device.subscribeAsync('gauges/#')
  await during(
    () => device.publishAsync('gauges/1', '21', { qos: 1 }),
    async () => {
      await tab.go('topics', { filter: 'gauges' })
      await tab.seesSoon(new RegExp(`${flowing} ${flowing}$`), tab.row('gauges'))
      await tab.press('gauges')
      await tab.seesSoon(new RegExp(`Out ${flowing} MQTT ${flowing}`))
    },
  )
})

scene('Out of a queue counts what its own share group takes', async tab => {
  const channel = await amqp()
  await fill(channel, 'errands', [])
  await stage('share/work')
  try {
    await during(
      () => fill(channel, 'errands', numbered(3)),
      async () => {
        await tab.go('queues', { filter: 'errands' })
        await tab.seesSoon(new RegExp(`${flowing} ${flowing}$`), tab.row('errands'))
      },
    )
  } finally {
    await stage('share/leave')
  }
})

scene('the overview names a group that falls behind, and the group plots its lag', async tab => {
  const [channel, admin] = await Promise.all([amqp(), kafka('admin')])
  await fill(channel, 'flood', ['a'])
  await commit(admin, 'stopped', 'flood', 0)
  await during(
    () => fill(channel, 'flood', numbered(5)),
    async () => {
      await tab.go('')
      await tab.seesSoon(/stopped 0 [\d,]+ \+[\d.]+\/s/, tab.card('Groups with growing lag'))
      equal(await tab.main.locator('.well').count(), 0, 'how often the page says that all is well')
      await tab.go('groups', { filter: 'stopped' })
      await tab.seesSoon('falling behind', tab.row('stopped'))
      await tab.press('stopped')
      await tab.seesSoon('falling behind', tab.main.locator('.heading'))
      const points = await tab.card('Lag').locator('polyline').getAttribute('points')
      const heights = new Set(points.split(' ').map(point => point.split(',')[1]))
      equal(heights.size > 2, true, 'whether the plot has the lag from before it was opened')
    },
  )
  await api('DELETE', ['queues', '/', 'flood'])
})

scene('Queues lists no topics, and marks durability, TTL and dead letters, also those of a policy', async tab => {
  const channel = await amqp()
  await api('PUT', ['polylog', 'topics', '/', 'marked-topic'])
  await api('PUT', ['policies', '/', 'marks'], { pattern: '^marked-a$', definition: { 'dead-letter-exchange': 'x' } })
  await fill(channel, 'marked-a', [], {
    'x-ack-policy': 'delete',
    'x-message-ttl': 90_000,
    'x-max-length-bytes': 5 << 20,
  })
  await channel.assertQueue('marked-b', { durable: false, exclusive: true, autoDelete: true })
  await tab.go('queues', { filter: 'marked-' })
  await tab.seesSoon(
    /^marked-a .*classic policy marks D TTL Lim B DLX delete 0 .* marked-b .*classic transient AD Excl delete [^a-z]*\/s[^a-z]*\/s$/,
    tab.main.locator('tbody'),
  )
  equal(await tab.main.getByText('TTL').getAttribute('title'), 'message-ttl = 1 min 30 s', 'what TTL stands for')

  await tab.press('marked-a')
  await tab.sees(/^Queues .*D TTL Lim B DLX/, tab.main.locator('.heading'))
  await tab.sees(/max-length-bytes 5\.0 MiB argument message-ttl 1 min 30 s argument/, tab.card('Settings'))
  await tab.go('topics', '/', 'marked-topic')
  await tab.sees(/bytes unlimited default local\.retention\.ms as tier\.local_time default/, tab.card('Settings'))
  await tab.sees(/retention\.bytes unlimited default retention\.ms 7 days default/, tab.card('Settings'))
  await api('DELETE', ['policies', '/', 'marks'])
})

scene('the links of RabbitMQ open the right views, and a connection has its channels and state', async tab => {
  const channel = await amqp('linked')
  await fill(channel, 'linked', ['a'])
  await api('PUT', ['policies', '/', 'linked'], { pattern: '^none$', definition: { expires: 1_800_000 } })
  const { name } = (await api('GET', ['connections'])).find(c => c.user_provided_name === 'linked')
  for (const [wanted, ...parts] of [
    [/^Queues .*linked queue .*Ready 1 /, 'queues', '/', 'linked'],
    [/^Exchanges .*amq\.topic/, 'exchanges', '/', 'amq.topic'],
    [/State Channels .* linked \S+ AMQP 0-9-1 running 1 guest/, 'connections'],
    [/linked AMQP 0-9-1 running .*channels 1 .*Channels .*confirms/, 'connections', name],
    [`${name} (1)`, 'channels'],
    [/linked AMQP 0-9-1 running/, 'channels', `${name} (1)`],
    [/linked \^none\$ .*expires = 30 min/, 'policies', '/', 'linked'],
    [/^Access .*Vhosts/, 'vhosts', '/'],
    ['Overview', 'nodes', 'rabbit@old'],
    [/^Links/, 'shovels'],
    [/^Queues /, 'queues', ''],
    [/^Links/, 'federation-upstreams', '/', 'old'],
    ['The web UI has no such view', 'feature-flags'],
  ]) {
    await tab.go(...parts)
    await tab.sees(wanted)
  }
  await api('DELETE', ['policies', '/', 'linked'])
})

scene('Queues shows the ack policy and the lag of the slowest Kafka group', async tab => {
  const [channel, admin] = await Promise.all([amqp(), kafka('admin')])
  await fill(channel, 'lagged', numbered(5), { 'x-ack-policy': 'until-read' })
  await commit(admin, 'lagged-slow', 'lagged', 1)
  await commit(admin, 'lagged-fast', 'lagged', 3)
  await tab.go('queues', { filter: 'lagged' })
  await tab.sees(/Ack policy .*Consumers Kafka lag/i, tab.main.locator('thead'))
  await tab.seesSoon('until-read 5 0 0 4 ', tab.row('lagged'))
  equal(await tab.cutOff(), [], 'the parts that need horizontal scrolling')
  await admin.deleteGroups(['lagged-slow', 'lagged-fast'])
  await api('DELETE', ['queues', '/', 'lagged'])
})
