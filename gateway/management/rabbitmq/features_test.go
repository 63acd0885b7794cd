package rabbitmq

import "testing"

func TestFeatureFlagsAndTheCheckOfCertificates(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(204, "PUT feature-flags/stream_queue/enable", ``)
	f.want(400, "PUT feature-flags/khepri_db/enable", ``)
	f.want(200, "GET vhosts/%2F", ``, `"cluster_state":{"n":"running"}`)

	f.Cluster.CertificateDays = func() map[string]float64 { return map[string]float64{"tls.cert": 10, "tls.client_ca": 400} }
	const check = "GET health/checks/certificate-expiration/"
	f.want(200, check+"1/weeks", ``)
	f.want(503, check+"1/years", ``, `expiring in tls.cert"`)
	f.want(400, check+"1/hours", ``)
}
