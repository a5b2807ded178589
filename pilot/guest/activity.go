package guest

import (
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of a [Recorder], which keep a hostile launcher from flooding the owner's terminal.
const (
	maxNotes    = 4   // notes in one Activity
	maxNoteText = 300 // bytes in the text of a note
	maxNoted    = 256 // notes that are remembered, so that they are not repeated
)

// Activity reports the processes that a pilot has started since its previous report.
type Activity struct {
	Workers, Tasks int
	Notes          []Note
	Omitted        int    // notes that did not fit
	LastTask       string // the command of the newest task
}

// A Note reports the first start of a program for a job, or that the job cannot run here.
type Note struct {
	Job     string // the job's short ID
	Refused bool
	Text    string // the command, or the reason for the refusal
}

// A Recorder collects an [Activity]. Its zero value is ready for use, and its methods are safe for
// concurrent use.
type Recorder struct {
	mu       sync.Mutex
	activity Activity
	noted    []Note // oldest first; the Text of a start is only its program
}

// Started records the start of a process with the given arguments, which must not be empty.
func (r *Recorder) Started(job wire.JobID, argv []string, isTask bool) {
	command := describe(argv)
	r.mu.Lock()
	defer r.mu.Unlock()
	if isTask {
		r.activity.Tasks++
		r.activity.LastTask = command
	} else {
		r.activity.Workers++
	}
	r.note(Note{Job: job.Short(), Text: cut(argv[0])}, command)
}

// Refused records that a worker of a job could not start. It omits the hints, which are for the job's user.
func (r *Recorder) Refused(job wire.JobID, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.note(Note{Job: job.Short(), Refused: true}, cut(hint.Of(err).Text()))
}

// note adds key with the given text, unless key has been noted before. The caller holds r.mu.
func (r *Recorder) note(key Note, text string) {
	switch {
	case slices.Contains(r.noted, key):
		return
	case len(r.activity.Notes) == maxNotes:
		r.activity.Omitted++
		return
	case len(r.noted) == maxNoted:
		r.noted = slices.Delete(r.noted, 0, 1)
	}
	r.noted = append(r.noted, key)
	key.Text = text
	r.activity.Notes = append(r.activity.Notes, key)
}

// Take returns the activity since the previous call, or nil if there was none.
func (r *Recorder) Take() *Activity {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.activity
	r.activity = Activity{}
	if a.Workers+a.Tasks+len(a.Notes) == 0 {
		return nil
	}
	return &a
}

// describe returns a command line of at most maxNoteText bytes.
func describe(argv []string) string {
	var line strings.Builder
	for _, arg := range argv {
		if line.Len() > maxNoteText {
			break
		}
		line.WriteString(" " + shellquote.Readable(cut(arg)))
	}
	return cut(line.String()[1:])
}

func cut(s string) string {
	const dots = "..."
	if len(s) <= maxNoteText {
		return s
	}
	return strings.ToValidUTF8(s[:maxNoteText-len(dots)], "") + dots
}
