package s3

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestMain(m *testing.M) {
	sim.All(m, sim.RealTime{
		"TestRealS3MeetsTheContract": "it starts real S3 servers",
	})
}
