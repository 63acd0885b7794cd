// A change shows its effects first, and then does exactly what was confirmed.
const { equal, fails, until } = require('../clients/node/checks')
const { amqp, api, commit, depth, fill, kafka, numbered, take } = require('./broker')
const { Tab } = require('./browser')
const { scene } = require('./scene')

const policy = (name, pattern, definition, priority = 0) =>
  api('PUT', ['policies', '/', name], { pattern, definition, priority })
const offsets = async (group, topic) =>
  (await api('GET', ['polylog', 'groups', '/', group])).topics
    .find(t => t.topic === topic)
    .partitions.map(p => p.committed)

async function reject(channel, queue, n) {
  for (let i = 0; i < n; i++) channel.reject(await take(channel, queue), false)
}

scene('a policy names what it drops, also through another policy, and only that', async tab => {
  const channel = await amqp()
  await policy('shield', '^guarded-a$', { 'message-ttl': 86_400_000 }, 5)
  for (const queue of ['guarded-a', 'guarded-b', 'GUARDED-c']) await fill(channel, queue, numbered(30))
  await tab.go('policies')
  await tab.press('New policy')
  await tab.submit('Save', { Name: 'small', Pattern: '^guarded-', Definition: 'max-length = 10' })
  await tab.sees(/^The queue "guarded-b" drops 20 ready messages \(max-length\)\.$/i, tab.dialog.locator('li'))
  await fill(channel, 'guarded-d', numbered(15))
  await tab.submit('Save')
  await tab.sees(/changed meanwhile.*"guarded-d" drops 5/, tab.dialog)
  equal(await depth(channel, 'guarded-b'), 30, 'the depth before the second answer')
  await tab.submit('Save')

  await tab.press('Change', tab.row('shield'))
  await tab.fill({ Pattern: '^other$' })
  await tab.dialog.getByRole('button', { name: 'Save' }).dblclick({ delay: 150 })
  await tab.sees('"guarded-a" drops 20', tab.dialog)
  await tab.press('Cancel', tab.dialog)
  await tab.press('Delete', tab.row('shield'))
  await tab.sees('"guarded-a" drops 20', tab.dialog)
  equal(await depth(channel, 'guarded-a'), 30, 'the depth before the answer')
  await tab.submit('Delete')
  equal(await depth(channel, 'guarded-a'), 10, 'the depth after it')

  await tab.press('Change', tab.row('small'))
  await policy('small', '^guarded-', { 'max-length': 99 })
  await fails(tab.submit('Save', { Priority: 1 }))
  await tab.sees('Somebody else has changed this', tab.dialog)
  await api('DELETE', ['policies', '/', 'small'])
})

scene('a retention cap and an ack policy ask only if records are lost', async tab => {
  const channel = await amqp()
  await fill(channel, 'keeper', numbered(9), { 'x-ack-policy': 'delete' })
  const setAckPolicy = async value => {
    await tab.go('topics', '/', 'keeper')
    await tab.press('Change', tab.card('Settings'))
    await tab.submit('Save', { 'ack.policy': value })
  }
  await setAckPolicy('retain')
  await tab.told('Saved the settings')
  for (let i = 0; i < 4; i++) channel.ack(await take(channel, 'keeper'))
  await until('the acks', async () => (await api('GET', ['queues', '/', 'keeper'])).messages === 5)
  await setAckPolicy('delete')
  await tab.sees('loses 4 stored records (ack.policy)', tab.dialog)

  await tab.go('operator-policies')
  await tab.press('New operator policy')
  await tab.submit('Save', { Name: 'cap', Pattern: '^keeper$', Definition: 'max-retention-ms = 1' })
  await tab.sees(/"keeper" loses \d+ stored records? \(retention-ms\)/, tab.dialog)
  equal(await api('GET', ['operator-policies', '/', 'cap']), undefined, 'the policy before the answer')
})

scene('a reset shows both directions and its warning, and sets the offsets that it has shown', async tab => {
  const [admin, producer] = [await kafka('admin'), await kafka('producer')]
  await admin.createTopics({ topics: [{ topic: 'twoway', numPartitions: 2 }] })
  const produce = () =>
    producer.send({ topic: 'twoway', messages: numbered(20).map((value, i) => ({ value, partition: i % 2 })) })
  await produce()
  await commit(admin, 'twowayers', 'twoway', 0, 10)
  const dryRun = async (group, fields) => {
    await tab.go('groups', '/', group)
    await tab.press('Reset')
    await tab.submit('Dry run', fields)
  }
  await dryRun('twowayers', { 'Reset to': { choose: 'an offset or a time' }, 'Offset or time': 5 })
  await tab.sees(/skips 5 records.*reads 5 records of "twoway" again/, tab.dialog)
  equal(await tab.dialog.locator('button.destroy').count(), 1, 'the number of red buttons')
  await dryRun('twowayers', { 'Reset to': { choose: 'the end' } })
  await produce()
  await tab.submit('Reset')
  equal(await offsets('twowayers', 'twoway'), [10, 10], 'the offsets')

  const channel = await amqp()
  await fill(channel, 'holey', numbered(3), { 'x-ack-policy': 'delete' })
  await commit(admin, 'latecomers', 'holey', 3)
  channel.ack(await take(channel, 'holey'))
  await until('the ack', async () => (await api('GET', ['polylog', 'topics', '/', 'holey'])).records === 2)
  await dryRun('latecomers')
  await tab.sees('Warning: partition 0 has deleted its messages before offset 1', tab.dialog)
})

scene('a time keeps its zone, and an impossible one is refused', async () => {
  await fill(await amqp(), 'timed', numbered(1), { 'x-ack-policy': 'retain' })
  await commit(await kafka('admin'), 'timers', 'timed', 0)
  const tab = await (await Tab.open(undefined, { timezoneId: 'America/New_York' })).logIn()
  try {
    for (const [typed, utc] of Object.entries({
      '2026-01-31 08:00': '2026-01-31T13:00',
      '2026-01-31 08:00 UTC': '2026-01-31T08:00',
      '2026-01-31 08:00 +0000': '2026-01-31T08:00',
      '2026-01-31T08:00:00-02:30': '2026-01-31T10:30',
      '2026-01-31 08:00 PM': '2026-02-01T01:00',
      '2026-01-31 12:00 am': '2026-01-31T05:00',
      '2026-02-30 08:00': '',
      '2026-02-30T08:00:00Z': '',
      '2026-03-08 02:30': '',
      '2026-01-31 08:00 CET': '',
    })) {
      await tab.go('groups', '/', 'timers')
      await tab.press('Reset')
      const dryRun = tab.submit('Dry run', { 'Reset to': { choose: 'an offset or a time' }, 'Offset or time': typed })
      await (utc ? dryRun.then(() => tab.sees(`local time (${utc}:00.000Z)`, tab.dialog)) : fails(dryRun))
    }
  } finally {
    await tab.close()
  }
})

scene('a question that has just appeared is closed when the user leaves its view', async tab => {
  await fill(await amqp(), 'left', numbered(1), { 'x-ack-policy': 'retain' })
  await commit(await kafka('admin'), 'leavers', 'left', 0)
  await tab.go('groups', '/', 'leavers')
  await tab.press('Reset')
  await tab.page.evaluate(() => {
    // The observer runs before the close event of the form, which the question replaces.
    const observer = new MutationObserver(() => {
      observer.disconnect()
      history.pushState(null, '', '#/policies')
      dispatchEvent(new Event('hashchange'))
    })
    observer.observe(document.body, { childList: true })
  })
  await tab.submit('Dry run')
  await tab.sees('New policy')
  equal(await tab.dialog.count(), 0, 'the number of open dialogs')
})

scene('a double click redrives one letter, and Redrive all only those that it has counted', async tab => {
  const channel = await amqp()
  await fill(channel, 'tomb', [])
  await fill(channel, 'frail', numbered(7), { 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'tomb' })
  await reject(channel, 'frail', 5)
  await until('the letters', async () => (await depth(channel, 'tomb')) === 5)
  await tab.go('topics', '/', 'tomb', 'failed')
  await tab.card('Oldest dead letters').getByRole('button', { name: 'Redrive' }).first().hover()
  for (const clickCount of [1, 2]) {
    await tab.page.mouse.down({ clickCount })
    await tab.page.mouse.up({ clickCount })
    await tab.sees(/rejected 4 /, tab.card('Dead letters')) // the next row is under the pointer now
    if (clickCount === 1) await tab.page.keyboard.press('Enter') // and it has not inherited the focus
  }

  await tab.press('Redrive all')
  await tab.sees('4 dead letters', tab.dialog)
  equal(await depth(channel, 'tomb'), 4, 'the letters after the double click')
  channel.ack(await take(channel, 'tomb'))
  await reject(channel, 'frail', 2)
  await until('the new letters', async () => (await depth(channel, 'tomb')) === 5)
  await tab.submit('Redrive')
  equal(await depth(channel, 'tomb'), 2, 'the letters that came later')
  await api('DELETE', ['queues', '/', 'tomb'])
})

scene('an existing queue or exchange is not reported as created', async tab => {
  const channel = await amqp()
  await fill(channel, 'twice', [])
  await channel.assertExchange('twice', 'topic')
  for (const kind of ['queue', 'exchange']) {
    await tab.go(`${kind}s`)
    await tab.press(`New ${kind}`)
    await fails(tab.submit('Create', { Name: 'twice' }))
    await tab.sees('twice already exists', tab.dialog)
  }
})

scene('a header keeps its text', async tab => {
  const channel = await amqp()
  await fill(channel, 'versioned', [])
  await tab.go('topics', '/', 'versioned')
  await tab.press('Publish')
  await tab.submit('Publish', { Headers: 'v = 1.10\ne = 1e3\nzip = 01234\nn = 5' })
  const { headers } = (await take(channel, 'versioned')).properties
  equal(headers, { e: '1e3', n: 5, v: '1.10', zip: '01234' }, 'the headers')
})

scene('definitions are exported, and imported after a dry run', async tab => {
  await api('PUT', ['vhosts', 'copied'])
  await api('PUT', ['polylog', 'topics', 'copied', 'ledger'], undefined, { partitions: 3, setting: 'retention.ms=-1' })
  await tab.go('definitions')
  await tab.press('Export', tab.card('Export'))
  const download = tab.page.waitForEvent('download')
  await tab.submit('Download', { Scope: { choose: 'copied' } })
  const file = await (await download).path()
  await api('DELETE', ['polylog', 'topics', 'copied', 'ledger'])

  await tab.press('Import', tab.card('Import'))
  await tab.dialog.getByLabel('File').setInputFiles(file)
  await tab.submit('Dry run', { Scope: { choose: 'copied' } })
  await tab.sees('would create: topics 1', tab.dialog)
  equal(await api('GET', ['polylog', 'topics', 'copied', 'ledger']), undefined, 'the topic after the dry run')
  await tab.submit('Import')
  const { partitions, settings } = await api('GET', ['polylog', 'topics', 'copied', 'ledger'])
  equal([partitions, settings], [3, { 'retention.ms': '-1' }], 'the topic')
  await api('DELETE', ['vhosts', 'copied'])
})
