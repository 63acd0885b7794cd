const { equal } = require('../clients/node/checks')
const { amqp, fill, numbered, stage } = require('./broker')
const { scene } = require('./scene')

scene('a share group is shown with its member and its place, and can be reset and deleted', async tab => {
  await fill(await amqp(), 'shared', numbered(5))
  await stage('share/join')
  await tab.go('groups', { filter: 'sharers' })
  await tab.seesSoon(/sharers .*shared 1 0/)
  await tab.press('sharers')
  await tab.sees('share group')
  await tab.sees('sharer', tab.card('Members'))
  await tab.seesSoon('0 sharer 5 5 0', tab.card('shared')) // a new share group begins at the end

  await stage('share/leave')
  await tab.seesSoon('no members', tab.card('Members'))
  await tab.press('Reset')
  await tab.press('Dry run', tab.dialog)
  await tab.sees('reads 5 records of "shared" again', tab.dialog)
  await tab.submit('Reset')
  await tab.go('topics', '/', 'shared')
  await tab.sees('sharers 0 5', tab.card('Kafka groups'))
  await tab.sees('sharers', tab.card('Offsets'))

  await tab.press('sharers', tab.card('Kafka groups'))
  await tab.sees('share group')
  await tab.press('Delete')
  await tab.submit('Delete')
  await tab.go('groups', { filter: 'sharers' })
  await tab.sees('Nothing matches')
})

scene('a queue names the share group that works it, and offers no reset for that group', async tab => {
  const resets = () => tab.main.getByRole('button', { name: 'Reset' }).count()
  await fill(await amqp(), 'only-shared', numbered(1))
  await stage('share/only')
  try {
    await tab.go('topics', '/', 'only-shared')
    await tab.seesSoon('The share group only-shared consumes from this queue.', tab.card('Consumers'))
    await tab.sees('only-shared', tab.card('Kafka groups'))
    equal(await resets(), 0, 'how often the queue offers a reset')
    await tab.press('only-shared', tab.card('Consumers'))
    await tab.sees('Committed', tab.card('only-shared'))
    equal(await resets(), 0, 'how often the group offers a reset')
  } finally {
    await stage('share/leave')
  }
})

scene('a share group shows its failed records, and redrives them', async tab => {
  await fill(await amqp(), 'bounces', numbered(2))
  await stage('share/reject')
  await tab.go('groups', '/', 'bouncers')
  await tab.seesSoon(/2 parked .*"dlq.bounces" cannot be used, because it does not exist/, tab.card('bounces'))
  await stage('share/leave')
  await tab.go('failed')
  await tab.sees('bouncers bounces 2', tab.card('Share groups'))
  await tab.press('bouncers')
  await tab.sees('share group')
  await tab.press('Redrive')
  await tab.sees('2 failed records', tab.dialog)
  await tab.submit('Redrive')
  await tab.seesSoon(/^bounces Open Reset Partition .* 0 0 2 2$/, tab.card('bounces')) // the records are ready again
})
