package cli

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/logstore"
)

func TestTheSettingDataTakesEffectOrIsRefused(t *testing.T) {
	t.Parallel()
	withLog := func() string {
		dir := t.TempDir()
		s, err := logstore.Open(logstore.Options{Dir: dir, Offline: true})
		if err == nil {
			err = s.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
		return dir
	}
	used, moved, empty, missing := withLog(), withLog(), t.TempDir(), filepath.Join(t.TempDir(), "new")
	for _, c := range []struct{ usual, setting, want, refusal string }{
		{usual: used, want: used},
		{usual: used, setting: used + "/", want: used + "/"},
		{usual: empty, setting: missing, want: missing},
		{usual: used, setting: moved, want: moved},
		{usual: "", setting: "here", want: "here"},
		{usual: used, setting: missing, refusal: "but the log is in " + used},
		{usual: empty, setting: "data", refusal: "absolute path"},
	} {
		var environ []string
		if c.setting != "" {
			environ = []string{"POLYLOG_DATA=" + c.setting}
		}
		settings, err := config.Load("", environ, nil)
		if err != nil {
			t.Fatal(err)
		}
		err = useDefaultData(settings, c.usual)
		if (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) || err == nil && settings.Data != c.want {
			t.Errorf("%+v: the directory is %s, and the error %v", c, settings.Data, err)
		}
	}
}
