// Package rollout prevents a change to the Helm chart's StatefulSet from taking down a second pod.
//
// Kubernetes replaces pods from the highest number down, and checks the health only of those that
// it has already replaced. If an update broke pod 1 of pods 0 to 2, a rollback still stops pod 2
// first, and the cluster loses quorum.
//
// The chart therefore runs Halt before each change. Halt raises the rolling update's partition and
// deletes the broken pod, which Kubernetes recreates at its previous revision. The chart specifies
// partition 0, so Helm resumes the rollout in the same write that changes the pods.
package rollout

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"
)

// manager is the field manager name under which Kubernetes records this package's changes.
const manager = "polylog-halt"

type metadata struct {
	UID               string
	Generation        int64
	DeletionTimestamp string
	Labels            map[string]string
	ManagedFields     []owner
}

type owner struct{ Manager string }

type statefulSet struct {
	Metadata metadata
	Spec     struct {
		Replicas       int
		UpdateStrategy struct{ RollingUpdate struct{ Partition int } }
	}
	Status struct {
		ObservedGeneration              int64
		CurrentRevision, UpdateRevision string
	}
}

type pod struct {
	name     string
	Metadata metadata
	Status   struct{ Conditions []condition }
}

type condition struct{ Type, Status string }

func (p pod) isReady() bool {
	return p.Metadata.DeletionTimestamp == "" && slices.Contains(p.Status.Conditions, condition{"Ready", "True"})
}

// Halt returns nil once a change to the StatefulSet cannot stop a second pod. If ctx ends first, it
// returns the blocker. It writes its actions and waits to log.
func (a *API) Halt(ctx context.Context, name string, log io.Writer) error {
	var blocker error
	for {
		err := a.step(ctx, name)
		if err == nil {
			return nil
		}
		if blocker == nil || ctx.Err() == nil && err.Error() != blocker.Error() {
			blocker = err
			fmt.Fprintln(log, blocker)
		}
		select {
		case <-ctx.Done():
			return blocker
		case <-time.After(a.pause):
		}
	}
}

// step makes at most one change, and returns why Halt must check again.
func (a *API) step(ctx context.Context, name string) error {
	var set statefulSet
	if err := a.call(ctx, http.MethodGet, "statefulsets", name, "", &set); errors.Is(err, errNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	// Helm refuses to apply a field that somebody else owns, so the partition gets no owner.
	if i := slices.Index(set.Metadata.ManagedFields, owner{manager}); i >= 0 {
		return a.patch(ctx, name, "the update is halted", fmt.Sprintf(`[
			{"op": "test", "path": "/metadata/managedFields/%d/manager", "value": %q},
			{"op": "remove", "path": "/metadata/managedFields/%[1]d"}]`, i, manager))
	}
	if set.Status.ObservedGeneration < set.Metadata.Generation {
		return errors.New("the controller has not yet seen the last change of the StatefulSet")
	}
	canReturn, err := a.canReturn(ctx, set)
	if err != nil {
		return err
	}
	if canReturn && set.Spec.UpdateStrategy.RollingUpdate.Partition < set.Spec.Replicas {
		return a.patch(ctx, name, "an update is unfinished", fmt.Sprintf(`[
			{"op": "add", "path": "/spec/updateStrategy/rollingUpdate", "value": {"partition": %d}}]`, set.Spec.Replicas))
	}
	down, err := a.podsInTheWay(ctx, name, set.Spec.Replicas)
	if err != nil || len(down) == 0 {
		return err
	}
	for _, p := range down {
		if canReturn && p.Metadata.DeletionTimestamp == "" && p.Metadata.Labels["controller-revision-hash"] == set.Status.UpdateRevision {
			if err := a.call(ctx, http.MethodDelete, "pods", p.name, fmt.Sprintf(`{"preconditions": {"uid": %q}}`, p.Metadata.UID), nil); err != nil {
				return err
			}
			return fmt.Errorf("reverting the pod %s to its previous revision", p.name)
		}
	}
	return fmt.Errorf("the pod %s is not ready", down[0].name)
}

// patch changes the StatefulSet. On success it returns done, which makes Halt check again.
func (a *API) patch(ctx context.Context, name, done, operations string) error {
	if err := a.call(ctx, http.MethodPatch, "statefulsets", name, operations, nil); err != nil {
		return err
	}
	return errors.New(done)
}

// canReturn reports whether an update is unfinished, and pods may return to the previous revision.
// They may not while a single node is being scaled to a cluster, because each pod would become a
// separate broker.
func (a *API) canReturn(ctx context.Context, set statefulSet) (bool, error) {
	if set.Status.CurrentRevision == set.Status.UpdateRevision {
		return false, nil
	}
	var former struct{ Data json.RawMessage }
	err := a.call(ctx, http.MethodGet, "controllerrevisions", set.Status.CurrentRevision, "", &former)
	return strings.Contains(string(former.Data), `"POLYLOG_CLUSTER_SEEDS"`), err
}

// podsInTheWay returns the pods that are down while a higher-numbered one is ready. Failed pods
// with the highest numbers do not count: Kubernetes replaces them first, which may repair them.
func (a *API) podsInTheWay(ctx context.Context, name string, replicas int) (down []pod, err error) {
	laterIsReady := false
	for i := replicas - 1; i >= 0; i-- {
		p := pod{name: fmt.Sprintf("%s-%d", name, i)}
		if err := a.call(ctx, http.MethodGet, "pods", p.name, "", &p); err != nil && !errors.Is(err, errNotFound) {
			return nil, err
		}
		if p.isReady() {
			laterIsReady = true
		} else if laterIsReady {
			down = append(down, p)
		}
	}
	return down, nil
}
