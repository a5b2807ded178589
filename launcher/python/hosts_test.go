package python

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// failures returns a report in which the calls 1 to n have failed on host a.
func failures(n uint32, system bool, workers map[string]int) report {
	news := report{Workers: workers, Busy: []string{"b"}}
	for id := range n {
		news.Ended = append(news.Ended, ending{Host: "a", Call: id + 1, Error: "error", System: system})
	}
	return news
}

// untilRelease returns the time at which call 1 is released, and the rulings up to then.
func untilRelease(r *referee) (now mono.Instant, rulings []ruling) {
	for ; now < mono.At(2*time.Hour); now = now.Add(time.Second) {
		rulings = append(rulings, r.rule(now))
		if slices.Contains(rulings[len(rulings)-1].Release, 1) {
			break
		}
	}
	return now, rulings
}

// The wait for a busy host is bounded, and grows with the evidence against the first host.
func TestHoldTimeouts(t *testing.T) {
	for _, c := range []struct {
		calls  uint32
		system bool
		want   mono.Instant
	}{
		{1, false, mono.At(5 * time.Second)},
		{1, true, mono.At(30 * time.Second)},
		{2, true, mono.At(time.Hour)},
		{3, false, mono.At(time.Hour)},
	} {
		r := newReferee()
		r.record(0, failures(c.calls, c.system, map[string]int{"a": 1, "b": 1}))
		got, rulings := untilRelease(r)
		if got != c.want.Add(time.Second) || len(rulings[0].Repeat) != int(c.calls) || len(rulings[1].Repeat) != 0 {
			t.Errorf("%+v: released after %v; the first rulings are %+v", c, got, rulings[:2])
		}
	}
}

// A pool waits a bounded time for a site that is starting, and does not rent a machine for a comparison.
func TestSearchForAnotherHost(t *testing.T) {
	for state, want := range map[record.SiteState]mono.Instant{record.SiteQueued: mono.At(maxSearch), record.SiteStandby: 0, record.SiteFailed: 0} {
		r := newReferee()
		r.survey(frontend.Info{Sites: []record.SiteChanged{{Site: "other", State: state}}})
		r.record(0, failures(5, false, map[string]int{"a": 1}))
		got, rulings := untilRelease(r)

		_, pausedFirst := rulings[0].Paused["a"]
		_, pausedLast := rulings[len(rulings)-1].Paused["a"]
		searches := slices.Equal(rulings[0].Search, []string{"other"})
		if got != want || pausedFirst != (want > 0) || searches != (want > 0) || pausedLast {
			t.Errorf("site %s: released after %v, want %v; the first ruling is %+v", state, got, want, rulings[0])
		}
	}
}

// Hosts that are broken too do not use up the runs of a call while a better one is expected.
func TestTwoBrokenHosts(t *testing.T) {
	r := newReferee()
	r.survey(frontend.Info{Sites: []record.SiteChanged{{Site: "other", State: record.SiteStarting}}})
	news := failures(6, true, map[string]int{"a": 1, "c": 1})
	for i := range 3 {
		news.Ended[i].Host = "c"
	}
	r.record(0, news)
	if got := r.rule(mono.At(time.Second)); len(got.Repeat)+len(got.Release) > 0 || len(got.Paused) != 2 {
		t.Fatalf("before a third host has a worker: %+v", got)
	}

	r.record(mono.At(time.Second), report{Workers: map[string]int{"a": 1, "b": 1, "c": 1}})
	if got := r.rule(mono.At(time.Second)); len(got.Repeat) != 6 || len(got.Paused) != 2 || len(got.Search) > 0 {
		t.Errorf("with a third host: %+v", got)
	}
}
