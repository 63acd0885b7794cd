package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/polylog-broker/polylog/e2e/suites/system"
)

// runSystem runs system tests. Each starts its own broker.
func (o options) runSystem(ctx context.Context, s suite) (*report, error) {
	got := &report{Broker: "-"}
	for _, t := range s.system {
		if !regexp.MustCompile(o.Only).MatchString(t.Name) { // options.check has compiled it
			continue
		}
		result := outcome{Name: t.Name, State: skipped}
		if !t.NeedsAMQP || !o.Peers {
			fmt.Println(t.Name)
			start := time.Now()
			broker, err := t.Run(ctx, system.Options{Peer: o.Peers, Plant: o.Plant})
			took := time.Since(start).Round(time.Second)
			got.Broker = cmp.Or(broker, got.Broker)
			if err != nil {
				result.State, result.Output = failed, err.Error()+"\n"
				fmt.Printf("  FAILED after %v\n", took)
			} else {
				result.State = passed
				fmt.Printf("  passed in %v\n", took)
			}
		}
		got.Tests = append(got.Tests, result)
	}
	if len(got.Tests) == 0 {
		return nil, errors.New("no test ran")
	}
	return got, nil
}
