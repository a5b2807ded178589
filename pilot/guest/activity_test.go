package guest

import (
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Each program of a job is shown once, so a harmless first task cannot hide another program.
func TestRecorder(t *testing.T) {
	var r Recorder
	job := wire.JobID{1}
	r.Started(job, []string{"sim", "1"}, true)
	r.Started(job, []string{"miner", "a b"}, false)
	r.Started(job, []string{"sim", "2"}, true)
	r.Refused(job, errors.ErrUnsupported)
	r.Refused(job, errors.ErrUnsupported)
	want := &Activity{Workers: 1, Tasks: 2, LastTask: "sim 2", Notes: []Note{
		{Job: job.Short(), Text: "sim 1"},
		{Job: job.Short(), Text: "miner 'a b'"},
		{Job: job.Short(), Text: errors.ErrUnsupported.Error(), Refused: true},
	}}
	if diff := cmp.Diff(want, r.Take()); diff != "" {
		t.Error(diff)
	}
	if again := r.Take(); again != nil {
		t.Errorf("got %+v without new activity", again)
	}
}

func TestRecorderIsBounded(t *testing.T) {
	var r Recorder
	long := strings.Repeat("x", 10*maxNoteText)
	for round := range maxNoted {
		for i := range 2 * maxNotes {
			r.Started(wire.JobID{byte(round)}, []string{strconv.Itoa(i) + long, long}, true)
		}
		a := r.Take()
		if len(a.Notes) != maxNotes || a.Omitted != maxNotes || len(a.Notes[0].Text) > maxNoteText || len(a.LastTask) > maxNoteText || len(r.noted) > maxNoted {
			t.Fatalf("round %d: got %+v, and %d remembered notes", round, a, len(r.noted))
		}
	}
}
