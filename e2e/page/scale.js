// Measures how long each view of a large broker takes to show, and what an open view costs the broker.
// Arguments: the numbers of queues and of connections, and the seconds for which the cost is watched.
const { amqp, api, fill, mqtt, numbered, stage } = require('./broker')
const { Tab } = require('./browser')

const [queues = 100_000, connections = 10_000] = process.argv.slice(2).map(Number)
const watchedSeconds = Number(process.argv[4] ?? 30)

/** Returns the share of a core, in percent, that the broker uses from now on. */
async function load() {
  const before = await stage('usage')
  await new Promise(resolve => setTimeout(resolve, watchedSeconds * 1000))
  return ((await stage('usage')).Processor - before.Processor) / 1e7 / watchedSeconds
}

async function main() {
  const names = numbered(queues, 'q')
  await api('POST', ['definitions', '/'], { queues: names.map(name => ({ name, durable: true })) })
  const channel = await amqp()
  for (let i = 0; i < queues; i += 10) channel.sendToQueue(names[i], Buffer.from('waiting'))
  await fill(channel, 'q7', numbered(1000))
  console.log('The queues are declared, and each tenth has a message.')
  // With the channel's connection these reach the broker's default limit.
  const devices = numbered(connections - 1, 'device-')
  while (devices.length > 0) await Promise.all(devices.splice(0, 100).map(id => mqtt(id, { keepalive: 0 })))

  console.log(`${queues} queues, ${connections} connections.`)
  const tab = await Tab.open()
  const timed = async (what, step) => {
    const began = Date.now()
    await step()
    console.log(`${String(Date.now() - began).padStart(6)} ms  ${what}`)
  }
  await timed('the login', () => tab.logIn())
  for (const parts of [
    [''],
    ['queues'],
    ['topics'],
    ['topics', { filter: 'q77' }],
    ['topics', { sort: 'ready', reverse: true }],
    ['topics', { sort: 'lag', reverse: true }],
    ['topics', { sort: 'records', reverse: true }],
    ['topics', '/', 'q7'],
    ['topics', '/', 'q7', 'messages'],
    ['failed'],
    ['failed', 'retrying'],
    ['exchanges'],
    ['exchanges', '/', 'amq.default'],
    ['groups'],
    ['clients'],
    ['clients', { sort: 'recv_oct' }],
    ['sessions'],
    ['sessions', { sort: 'connected' }],
    ['vhosts'],
  ]) {
    await timed(JSON.stringify(parts), () => tab.go(...parts))
  }
  for (const view of ['', 'topics', 'clients']) {
    await tab.go(view)
    console.log(`With #/${view} open the broker uses ${(await load()).toFixed(1)} % of a core.`)
  }
  // This comes last, because the work that the setup has left would make the page look cheaper.
  await tab.close()
  console.log(`Without a page it uses ${(await load()).toFixed(1)} %.`)
}

void main().then(() => process.exit())
