package session_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

func TestWatch(t *testing.T) {
	var w session.Watch
	look := func(second int64, last bool) (string, float64) {
		sent := second * 2e6
		e, due := w.Look(time.Unix(second, 0), swarm.Progress{Size: 100e6, Waiting: 3, Missing: 100e6 - sent, Links: []swarm.Link{{To: "das", Content: sent}}}, last)
		if !due {
			return "", 0
		}
		return e.String(), e.Links[0].Copies
	}
	if text, _ := look(1, false); text != "" {
		t.Errorf("a transfer is told at once: %s", text)
	}
	if text, _ := look(10, false); text != "files for 3 pilots: 80 MB to go at 2.0 MB/s, 41s left" {
		t.Errorf("told %q", text)
	}
	if _, copies := look(11, true); copies != 0.22 {
		t.Errorf("%v copies at the end, want 0.22", copies)
	}
}
