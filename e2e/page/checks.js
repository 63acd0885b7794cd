// Runs the checks of the web page. The first needs an empty broker, and the others use names of their own.
require('./check-overview')
require('./check-login')
require('./check-topics')
require('./check-details')
require('./check-share')
require('./check-messages')
require('./check-failed')
require('./check-routing')
require('./check-clients')
require('./check-access')
require('./check-safety')

void require('../clients/node/checks').run()
