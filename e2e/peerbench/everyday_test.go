package main

import (
	"slices"
	"strings"
	"testing"
)

func TestAMessageCountsForThePeriodInWhichItWasDue(t *testing.T) {
	var run trial
	for _, line := range []string{
		"delivered 500000 1200000",  // due before the period, and part of its rate
		"delivered 1000000 1250000", // within
		"delivered 1500000 5500000", // late, and part of its waits
		"confirmed 1000000 1125000", "confirmed 3000000 3000001", "sent 3 0",
	} {
		if !run.noteLine(line) {
			t.Fatalf("%q is not understood", line)
		}
	}
	o := run.outcome(period{1e6, 3e6, cost{syncs: 6, processor: 1}})
	if o.rate != 1 || o.syncs != 3 || o.processor != 0.5 || !slices.Equal(o.deliveries, []float64{0.25, 4}) || !slices.Equal(o.confirms, []float64{0.125}) {
		t.Errorf("the outcome is %+v", o)
	}
	if run.sent.Load() != 3 || !run.stopped.Load() || run.noteLine("WARN a 1") {
		t.Error("the end or a log line is misread")
	}
}

func TestCellsAreBoldWherePolylogIsBehind(t *testing.T) {
	slow := outcome{rate: 100, syncs: 2, processor: 2, confirms: []float64{2}, deliveries: []float64{2}}
	quick := outcome{rate: 200, syncs: 1, processor: 1, confirms: []float64{1}, deliveries: []float64{1}}
	for _, c := range everydayColumns {
		if cell := c.compare(slow, quick); strings.HasPrefix(cell, "**") != (c.name != "syncs") {
			t.Errorf("%s of the slower: %s", c.name, cell)
		}
		if cell := c.compare(quick, slow); strings.HasPrefix(cell, "**") {
			t.Errorf("%s of the quicker: %s", c.name, cell)
		}
	}
}

func TestEverydayRefusesBadFlags(t *testing.T) {
	for _, flags := range []string{"-loads pika", "-nodes 2", "-delays 4", "-seconds 0", "-rate 0", "paho"} {
		if _, err := parseEveryday(strings.Fields(flags)); err == nil {
			t.Errorf("%s is accepted", flags)
		}
	}
}
