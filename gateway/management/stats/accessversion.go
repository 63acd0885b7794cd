package stats

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

var errNoAccessVersion = errors.New("the node's release is too old to confirm changes to users and permissions")

// OtherNodes returns the function with which the access table queries the other nodes of a cluster.
func (st *Stats) OtherNodes() access.OtherNodes {
	return access.OtherNodes{Live: st.liveOthers, Version: st.accessVersionOf}
}

func (st *Stats) liveOthers() (names []string) {
	for name, isLive := range st.Cluster.Others() {
		if isLive {
			names = append(names, name)
		}
	}
	return names
}

func (st *Stats) accessVersionOf(ctx context.Context, node string) (uint64, error) {
	text, _ := json.Marshal(Question{AccessVersion: true}) // the request has only strings, numbers and booleans
	r := Report{Name: node}
	if err := st.askNode(ctx, text, &r); err != nil {
		return 0, err
	}
	if r.AccessVersion == nil {
		return 0, errNoAccessVersion
	}
	return *r.AccessVersion, nil
}
