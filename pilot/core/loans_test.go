package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A manager's partners are the other sites that may run the sweep.
func TestPartners(t *testing.T) {
	for name, tt := range map[string]struct {
		inputs bool
		want   []string
	}{
		"shared inputs":         {false, []string{hubI.Site}},
		"tasks with own inputs": {true, nil},
	} {
		l := session.join(t, launcher, hubH, hubI, evilHub, rogueGuest)
		terms := func(site string) job.Terms {
			if site == evilHub.Site {
				return job.Terms{}
			}
			return job.Terms{Lease: time.Hour, Queue: true}
		}
		spec := job.Spec{ID: jobID("J"), Want: 4, Program: sweepProgram, Managers: terms, Beat: time.Second}
		spec.Needs.Guests, spec.Sweep = true, &sweep.Spec{Tasks: 9, Inputs: tt.inputs}
		if err := l.Submit(2*time.Second, spec); err != nil {
			t.Fatal(err)
		}
		l.Tick(3 * time.Second)

		appointments := sentTo[*wire.Appointment](l.Ready().Sends, hubH)
		if len(appointments) != 1 {
			t.Fatalf("%s: the hub got %d appointments, want 1", name, len(appointments))
		}
		var got []string
		for _, p := range appointments[0].Partners {
			got = append(got, p.Site)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: the partners are %q, want %q", name, got, tt.want)
		}
	}
}
