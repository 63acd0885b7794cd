package e2e

import (
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

const patience = client.Patience

var must, await = client.Must, client.Await
