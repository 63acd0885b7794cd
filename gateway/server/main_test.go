package server

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestMain(m *testing.M) {
	sim.All(m, sim.RealTime{
		"TestASilentProxyHoldsUpNeitherClientsNorTheStop":   "the PROXY listener accepts only real TCP sockets",
		"TestConfirmsOfEachProtocolAreTimed":                "it measures computation, which takes no simulated time",
		"TestEveryFigureIsServed":                           "it reads process metrics from /proc",
		"TestEveryListenerTakesAClientsAddressFromItsProxy": "the PROXY listener accepts only real TCP sockets",
		"TestHTTPProxyNamesAWebSocketClient":                "the PROXY listener accepts only real TCP sockets",
		"TestHTTPProxyNamesItsClientAndServesTheWebUI":      "the PROXY listener accepts only real TCP sockets",
		"TestNoPasswordIsHashedForAClientThatHasLeft":       "logins queue up only if hashing takes time",
		"TestSecondBrokerOnTheSameDataIsRefused":            "the kernel reports the real process id of a lock",
	})
}
