package main

import (
	"errors"
	"strings"
	"testing"
)

// BenchmarkAge compares the broker's CPU time for a topic of 10 billion offsets with that for the
// same records at consecutive offsets.
func BenchmarkAge(b *testing.B) {
	for _, c := range cases {
		if !strings.HasPrefix(c.name, "age-") {
			continue
		}
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				young, youngErr := c.measure(agedRecords, 0)
				old, err := c.measure(10*c.n, 0)
				if err := errors.Join(youngErr, err); err != nil {
					b.Fatal(err)
				}
				b.ReportMetric(old.processor.Seconds(), "cpu-s")
				b.ReportMetric(float64(max(old.processor, timeMin))/float64(max(young.processor, timeMin)), "old/young")
			}
		})
	}
}
