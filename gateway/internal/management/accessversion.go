package management

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

var errNoAccessVersion = errors.New("its release does not tell which changes it has")

// OtherNodes returns the way by which the table of rights asks the other nodes of a cluster.
func (a *Stats) OtherNodes() access.OtherNodes {
	return access.OtherNodes{Live: a.liveOthers, Version: a.accessVersionOf}
}

func (a *Stats) liveOthers() (names []string) {
	for name, isLive := range a.Cluster.Others() {
		if isLive {
			names = append(names, name)
		}
	}
	return names
}

func (a *Stats) accessVersionOf(ctx context.Context, node string) (uint64, error) {
	text, _ := json.Marshal(question{AccessVersion: true}) // a question has only texts, numbers and flags
	r := report{name: node}
	if err := a.askNode(ctx, text, &r); err != nil {
		return 0, err
	}
	if r.AccessVersion == nil {
		return 0, errNoAccessVersion
	}
	return *r.AccessVersion, nil
}
