package cli

import (
	"fmt"
	"path/filepath"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/logstore"
)

// useDefaultData gives a service its usual directory, unless its settings name another one. It
// rejects a setting that would start the broker empty while its log is in the usual directory.
func useDefaultData(c *config.Config, usual string) error {
	source, isSet := c.Set()["data"]
	switch {
	case usual == "":
	case !isSet:
		c.Data = usual
	case !filepath.IsAbs(c.Data):
		return fmt.Errorf("%s: data is %q: give an absolute path, or remove the setting to use %s", source, c.Data, usual)
	case logstore.CheckHoldsLog(usual) == nil && logstore.CheckHoldsLog(c.Data) != nil:
		return fmt.Errorf("%s: data is %s, but the log is in %s: move all its files there, or remove the setting",
			source, c.Data, usual)
	}
	return nil
}
