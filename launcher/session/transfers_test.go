package session_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

func TestWatch(t *testing.T) {
	var w session.Watch
	sample := func(second int64, last bool) (record.FilesSent, bool) {
		return w.Sample(time.Unix(second, 0), sentAfter(second), last)
	}
	if e, due := sample(1, false); due {
		t.Errorf("a transfer is reported at once: %+v", e)
	}
	if e, due := sample(10, false); !due || e.Waiting != 3 || e.Missing != 80e6 || e.Rate != 2e6 {
		t.Errorf("event = %+v, %v; want 3 pilots that lack 80 MB at 2 MB/s", e, due)
	}
	if e, _ := sample(11, true); e.Links[0].Copies != 0.22 {
		t.Errorf("%v copies at the end, want 0.22", e.Links[0].Copies)
	}
}

func TestSending(t *testing.T) {
	var s session.Sending
	for _, tt := range []struct {
		second        int64
		due, finished bool
	}{{1, false, false}, {2, true, false}, {50, true, true}, {50, false, true}} {
		u, due := s.Sample(time.Unix(tt.second, 0), sentAfter(tt.second), false)
		if due != tt.due || u.Finished != tt.finished || u.Done != tt.second*2e6 {
			t.Errorf("update = %+v, %v; want %+v", u, due, tt)
		}
	}
}

// sentAfter returns the state of a transfer of 100 MB at 2 MB/s.
func sentAfter(seconds int64) swarm.Progress {
	sent := seconds * 2e6
	return swarm.Progress{Size: 100e6, Waiting: 3, Missing: 100e6 - sent, Links: []swarm.Link{{To: "das", Content: sent}}}
}
