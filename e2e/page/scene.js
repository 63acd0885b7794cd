// A check that gets a tab in which guest is logged in. The checks share that tab.
const { check, equal } = require('../clients/node/checks')
const { closeClients } = require('./broker')
const { Tab } = require('./browser')

let shared

exports.scene = (what, play) =>
  check(what, async () => {
    shared ??= await (await Tab.open()).logIn()
    try {
      await play(shared)
      equal(shared.mishaps, [], 'what the browser reported')
    } finally {
      shared.mishaps.length = 0
      await closeClients()
    }
  })
