package main

// referenceFile holds the results of the other brokers. The flags -peers -record write it, and only
// the reasons of the failures are written by hand.
const referenceFile = "e2e/suites/reference.json"

// reference is what one whole run of a suite gave on RabbitMQ, Apache Kafka or Mosquitto.
type reference struct {
	Version  string            `json:"version"` // of the suite
	Broker   string            `json:"broker"`
	Passed   int               `json:"passed"`
	Skipped  int               `json:"skipped"`
	Failures map[string]string `json:"failures"` // each test's name, and the reason if it is known
}

func (r *reference) counts() counts { return counts{r.Passed, len(r.Failures), r.Skipped} }

// references has the suites' names as its keys.
type references map[string]*reference

func readReferences(file string) (references, error) {
	all := references{}
	err := readJSON(file, &all)
	return all, err
}

func (all references) write(file string) error { return writeJSON(file, all) }

// of returns nil if no run of this version of the suite was recorded.
func (all references) of(s suite) *reference {
	if r := all[s.name]; r != nil && r.Version == s.version {
		return r
	}
	return nil
}

// renew replaces a suite's record, and keeps the reasons of the tests that still fail. It reports
// false for a run that broke off or in which nothing passed, because that says nothing of a broker.
func (all references) renew(s suite, got *report) bool {
	c := got.counts()
	if got.Broken != "" || c.passed == 0 {
		return false
	}
	var reasons map[string]string
	if old := all[s.name]; old != nil {
		reasons = old.Failures
	}
	r := &reference{Version: s.version, Broker: got.Broker, Passed: c.passed, Skipped: c.skipped, Failures: map[string]string{}}
	for _, t := range got.Tests {
		if t.State == failed {
			r.Failures[t.Name] = reasons[t.Name]
		}
	}
	all[s.name] = r
	return true
}
