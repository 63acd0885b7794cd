package cli

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/printable"
)

const dryRunHeader = "Dry-Run"

// guarded adds -dry-run and -force to a command that can lose messages or access. The node refuses
// an effect that the command does not name.
func guarded(define func(*flag.FlagSet) apiAction) func(*flag.FlagSet) apiAction {
	return func(fs *flag.FlagSet) apiAction {
		act := define(fs)
		dryRun := fs.Bool("dry-run", false, "show the effects, and change nothing")
		force := fs.Bool("force", false, "accept effects that the command does not name, such as dropped messages or stopped links")
		return func(r *apiRequest) error {
			r.header.Set(api.ConfirmedHeader, api.ConfirmNamed)
			if *force {
				r.header.Set(api.ConfirmedHeader, api.ConfirmAll)
			}
			if *dryRun {
				// RabbitMQ has the same address and routes, but would ignore the header and make the change.
				if _, err := r.send(http.MethodGet, apiPath("polylog", "openapi.json"), nil); err != nil {
					return fmt.Errorf("nothing was sent, because only Polylog supports -dry-run: %w", err)
				}
				r.header.Set(dryRunHeader, "true")
			}
			err := act(r)
			if refused, ok := errors.AsType[*statusError](err); ok && refused.status == http.StatusConflict && strings.HasPrefix(refused.text, api.Unconfirmed) {
				return fmt.Errorf("%w\n-dry-run lists all effects, and -force accepts them", err)
			}
			return err
		}
	}
}

// printEffects prints the effects in a response, if there are any.
func printEffects(w io.Writer, answer []byte) {
	var p api.Preview
	if json.Unmarshal(answer, &p) == nil {
		for _, e := range p.Effects {
			fmt.Fprintln(w, "effect:", printable.Line(e.Text))
		}
	}
}
