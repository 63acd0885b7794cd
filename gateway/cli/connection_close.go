package cli

import (
	"errors"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"unicode"
)

func closeConnection(fs *flag.FlagSet) apiAction {
	var reason string
	fs.Func("reason", "the `TEXT` that the client is told, if its protocol can carry one", func(text string) error {
		if strings.ContainsFunc(text, unicode.IsControl) { // it is sent as an HTTP header
			return errors.New("expected one line without control characters")
		}
		reason = text
		return nil
	})
	return func(r *apiRequest) error {
		var all []listedConnection
		answer, err := r.send(http.MethodGet, apiPath("connections")+columnsOf[listedConnection](), nil)
		if err == nil {
			err = decode(answer, &all)
		}
		if err != nil {
			return err
		}
		wanted := r.arguments[0]
		found := slices.DeleteFunc(all, func(c listedConnection) bool { return c.peer() != wanted && c.Name != wanted })
		switch {
		case len(found) == 0:
			r.warnOfUnreachableNodes()
			return fmt.Errorf("there is no connection from %q; 'polylog connection list' shows each PEER", wanted)
		case len(found) > 1:
			return fmt.Errorf("%d connections come from %q; pass a full name, such as %q", len(found), wanted, found[0].Name)
		}
		if reason != "" {
			r.header.Set("X-Reason", reason)
		}
		return r.change(http.MethodDelete, apiPath("connections", found[0].Name), nil, "closed the connection "+word(found[0].Name))
	}
}
