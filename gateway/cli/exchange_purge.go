package cli

import (
	"flag"
	"fmt"
	"io"
	"net/http"
)

var purgeExchangeCall = apiCall{
	name: "exchange purge", arguments: "EXCHANGE", summary: "delete the delayed messages of a deleted exchange",
	about: "Deletes the messages that still wait for their x-delay in a deleted exchange, without confirmation.\n" +
		"Otherwise they use storage until they are due.",
	define: func(fs *flag.FlagSet) apiAction {
		vhost := vhostFlag(fs)
		return func(r *apiRequest) error {
			answer, err := r.send(http.MethodDelete, apiPath("polylog", "exchanges", *vhost, r.arguments[0], "delayed"), nil)
			if err != nil {
				return err
			}
			return decoded(printPurgedDelayed)(r.Stdout, answer)
		}
	},
}

func printPurgedDelayed(w io.Writer, done *struct{ Dropped int64 }) error {
	_, err := fmt.Fprintf(w, "delayed messages deleted: %d\n", done.Dropped)
	return err
}
