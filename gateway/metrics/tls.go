package metrics

// TLS holds the metrics of certificates and handshakes.
type TLS struct {
	ExpiryDays       map[string]float64 // by the setting that names the file
	HandshakesFailed map[string]int64   // by listener
}

var tlsRows = []row{
	{
		Description{"polylog_tls_expiry_days", "Days until the first certificate in a file expires; negative after that.", Gauge, []string{"setting"}},
		func(s *Snapshot, out func(float64, ...string)) {
			for setting, days := range s.TLS.ExpiryDays {
				out(days, setting)
			}
		},
	},
	{
		Description{"polylog_tls_handshakes_failed_total", "TLS handshakes that were refused, abandoned or too slow, except those of HTTP.", Counter, []string{"protocol"}},
		func(s *Snapshot, out func(float64, ...string)) {
			for listener, n := range s.TLS.HandshakesFailed {
				out(float64(n), listener)
			}
		},
	},
}
