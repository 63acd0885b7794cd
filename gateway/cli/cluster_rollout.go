package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/gateway/cli/rollout"
)

func haltRolloutCommand() Command {
	return Command{
		Name: "halt-rollout", Summary: "halt an unfinished StatefulSet rollout (used by the Helm chart)",
		Usage: `polylog cluster halt-rollout [flags] STATEFULSET

Kubernetes replaces the last pod first, even while another pod is down. This command halts an unfinished
rolling update by setting its partition, rolls broken pods back to their previous revision, and waits until
they are ready. It runs in a pod and uses that pod's service account. The next Helm change resets the
partition to 0.

Exits with status 1 if changing the StatefulSet would still stop a second pod.`,
		Run: runHaltRollout,
	}
}

func runHaltRollout(ctx context.Context, env Env, args []string) int {
	fs := env.Flags()
	wait := fs.Duration("wait", 4*time.Minute, "maximum `DURATION` to wait for the pods")
	given, code, ok := env.parseMixed(fs, args)
	if !ok {
		return code
	}
	if len(given) != 1 {
		return env.Misused("expected one StatefulSet, got %d", len(given))
	}
	api, err := rollout.FromPod()
	if err != nil {
		return env.Failed(err)
	}
	ctx, cancel := context.WithTimeout(ctx, *wait)
	defer cancel()
	if err := api.Halt(ctx, given[0], env.Stdout); err != nil {
		return env.Failed(fmt.Errorf("changing the StatefulSet now could stop a second pod: %w. Fix that first. To "+
			"continue anyway, pass --no-hooks to Helm, or set checkPods=false", err))
	}
	return ExitOK
}
