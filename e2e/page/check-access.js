const amqplib = require('amqplib')
const { AMQP, equal, fails } = require('../clients/node/checks')
const { amqp, api, fill } = require('./broker')
const { scene } = require('./scene')

const connect = async login => (await amqplib.connect(`amqp://${login}@${AMQP}/`)).close()

scene('a user is created, gets and loses permissions, changes its password, and is deleted', async tab => {
  await tab.go('users')
  await tab.press('New user')
  await tab.submit('Create', { Name: 'app', Password: 'first', Tags: 'management' })
  await tab.press('Grant', tab.card('Permissions'))
  await tab.submit('Grant', { Configure: '', Read: '^app' })
  await tab.sees('/ nothing .* ^app', tab.card('Permissions'))
  await tab.press('Grant', tab.card('Permissions'))
  await fails(tab.submit('Grant'))
  await tab.press('Cancel', tab.dialog)
  equal((await api('GET', ['permissions', '/', 'app'])).read, '^app', 'the right after a second grant')
  await tab.go('users', { filter: 'app' })
  await tab.sees(/^app management \/$/, tab.main.locator('tbody'))
  await tab.go('users', 'app')
  await connect('app:first')
  await tab.press('Grant', tab.card('Topic permissions'))
  await tab.submit('Grant', { Exchange: 'apps', Write: '^app\\.' })
  await tab.sees('apps ^app\\.', tab.card('Topic permissions'))

  await tab.press('Change', tab.main.locator('.heading'))
  await tab.submit('Save', { 'New password': 'second' })
  await connect('app:second')
  for (const title of ['Topic permissions', 'Permissions']) {
    await tab.press('Revoke', tab.card(title))
    await tab.submit('Revoke')
  }
  await tab.sees(/no permission patterns.*All routing keys are allowed/)
  await fails(connect('app:second'))
  await tab.press('Grant', tab.card('ACLs'))
  await tab.submit('Grant', { Name: 'jobs/<b>' })
  await tab.sees('/ allow Write topic jobs/<b>', tab.card('ACLs'))
  await connect('app:second')
  await tab.press('Revoke', tab.card('ACLs'))
  await tab.submit('Revoke')
  await tab.sees('has no ACLs')

  await tab.go('users')
  await tab.press('New user')
  await fails(tab.submit('Create', { Name: 'app' }))
  await tab.go('users', 'app')
  await tab.sees('management')
  await tab.press('Delete')
  await tab.submit('Delete')
  equal(await api('GET', ['users', 'app']), undefined, 'the user')
})

scene('a vhost is created, narrows the lists, and is deleted only by its name', async tab => {
  await tab.go('vhosts')
  await tab.press('New vhost')
  await tab.submit('Create', { Name: 'team/a' })
  await fill(await amqp('checks', 'team/a'), 'theirs', ['a', 'b'])
  await tab.go('topics')
  await tab.fill({ Vhost: { choose: 'team/a' } }, tab.main)
  await tab.sees(/^theirs ?no consumers classic queue 2 .* 0\/s$/, tab.main.locator('tbody'))

  await tab.go('vhosts')
  await tab.press('Delete', tab.row('team/a'))
  await tab.sees('loses 2 stored records', tab.dialog)
  await fails(tab.submit('Delete', { 'Type its name to confirm': 'team' }))
  await tab.submit('Delete', { 'Type its name to confirm': 'team/a' })
  equal(await api('GET', ['vhosts', 'team/a']), undefined, 'the vhost')
})

scene('a user’s page shows its ACLs and MQTT rules, and a grant its vhost and its matches', async tab => {
  const channel = await amqp()
  for (const queue of ['invoices', 'secret-invoices-eu']) await fill(channel, queue, [])
  await api('PUT', ['users', 'reader'], { password: 'x', tags: '' })
  await api('PUT', ['polylog', 'read-rights', '/', 'reader', 'topic', 'invoices'])
  const acl = { principal: 'reader', host: '*', kind: 'topic', name: 'logs.', prefixed: true, operation: 'Write' }
  await api('POST', ['definitions'], {
    polylog_acls: [{ vhost: '/', acls: [acl] }],
    vhosts: [{ name: 'later' }],
    polylog_mqtt_rules: [{ vhost: 'later', rules: { reader: [{ access: 'read', filter: 'plant/#' }] } }],
  })
  await tab.go('users', { filter: 'reader' })
  await tab.sees(/^reader \/ later$/, tab.main.locator('tbody'))
  await tab.go('users', 'reader')
  await tab.sees(/allow Read topic invoices .*allow Write topic with the prefix logs\./, tab.card('ACLs'))
  await tab.sees('later read plant/#', tab.card('MQTT rules'))

  await tab.press('Grant', tab.card('Permissions'))
  await tab.fill({ Vhost: { choose: 'later' }, Write: 'invoices', Read: 'invoices' })
  await tab.sees(/Read Matches nothing that exists/, tab.dialog)
  await tab.fill({ Vhost: { choose: '/' } })
  await tab.sees(
    /also match amq.default.* Read Matches the queues invoices, secret-invoices-eu\. .*anchor it/,
    tab.dialog,
  )
  await tab.submit('Grant')
  await tab.press('Change', tab.card('Permissions'))
  await tab.submit('Grant', { Read: '^invoices$' })
  await tab.sees('loses read in vhost "/" on "secret-invoices-eu"', tab.dialog)
  await api('DELETE', ['vhosts', 'later'])
})

scene('a change of a user keeps another’s change, names stopped links, and keeps an administrator', async tab => {
  const tags = async () => (await api('GET', ['users', 'ops'])).tags
  const change = async (name, meanwhile, fields) => {
    await tab.go('users', name)
    await tab.press('Change', tab.main.locator('.heading'))
    await meanwhile?.()
    await tab.submit('Save', fields)
  }
  const retag = tags => () => api('PATCH', ['polylog', 'users', 'ops'], { tags })
  await api('PUT', ['users', 'ops'], { password: 'first', tags: 'administrator' })
  await change('ops', retag('monitoring'), { 'New password': 'ops' })
  equal(await tags(), ['monitoring'], 'the tags after a new password')
  await fails(change('ops', retag('policymaker'), { Tags: 'monitoring, own' }))
  equal(await tags(), ['policymaker'], 'the tags after a conflict')

  await api('PUT', ['permissions', '/', 'ops'], { configure: '.*', write: '.*', read: '.*' })
  const value = { 'src-uri': 'amqp://', 'src-queue': 'ops-from', 'dest-uri': 'amqp://', 'dest-queue': 'ops-to' }
  await fetch(`${tab.home}api/parameters/shovel/%2F/ops-feed`, {
    method: 'PUT',
    headers: { Authorization: `Basic ${btoa('ops:ops')}` },
    body: JSON.stringify({ value }),
  })
  await tab.go('users', 'ops')
  await tab.press('Delete')
  await tab.sees('shovel "ops-feed" in vhost "/" stops', tab.dialog)
  await api('DELETE', ['parameters', 'shovel', '/', 'ops-feed'])
  await tab.submit('Delete')

  const administrators = (await api('GET', ['users'])).filter(u => u.tags.includes('administrator'))
  equal(
    administrators.map(u => u.name),
    ['guest'],
    'the administrators',
  )
  await fails(change('guest', undefined, { Tags: 'adminstrator' }))
  await tab.sees('administrator could log in after this change', tab.dialog)
})
