package host_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/provision/host"
)

func TestSurveyExcludesHosts(t *testing.T) {
	for name, c := range map[string]struct {
		a, b  string // the survey output of hosts a and b
		out   string
		waits time.Duration
	}{
		"no host has the paths":               {"00", "00", "", 0},
		"one has a file":                      {"10", "20", "a", 0},
		"one has the directory of an output":  {"01", "00", "b", 0},
		"each has a different path":           {"20", "02", "", 0},
		"one prints invalid output":           {"00", "999", "", 0},
		"one cannot be reached":               {"00", "fails", "", 0},
		"one never answers":                   {"00", "silent", "", host.SurveyTimeout},
		"a host with all paths does not wait": {"22", "silent", "", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := host.NewSurvey([]string{"/a/x", "/b/y"}, map[string]int{"a": 1, "b": 1})
			began := time.Now()
			out := ""
			var wg sync.WaitGroup
			for site, digits := range map[string]string{"a": c.a, "b": c.b} {
				wg.Go(func() {
					if digits == "fails" {
						s.Done(site)
					} else if digits != "silent" && s.Answer(t.Context(), site, site, digits) != nil {
						out += site
					}
				})
			}
			wg.Wait()
			if took := time.Since(began); out != c.out || took != c.waits {
				t.Errorf("%s: excluded %q after %v, want %q after %v", name, out, took, c.out, c.waits)
			}
		})
	}
}
