package provision

import (
	"errors"
	"fmt"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// noteWaitingResults tells the user of the results of other runs that the probe has found on a host. No timer removes
// them.
func (s *Site) noteWaitingResults(h *host.Host) {
	for _, w := range h.Waiting {
		text := s.waitingText(h, w)
		if text == "" {
			continue
		}
		if _, wasNoted := s.notedRuns.LoadOrStore(w.Session, true); !wasNoted {
			s.status.note(text)
		}
	}
}

// waitingText returns the message and hint for the results of another run. It returns "" if that run may have a launcher.
func (s *Site) waitingText(h *host.Host, w host.Waiting) string {
	run, err := s.deps.Run.Sibling(string(w.Session))
	text := fmt.Sprintf("results of run %s wait at this site", w.Session)
	if errors.Is(err, record.ErrNoRun) && w.Unattended {
		dir := host.SessionDir(h.Base, w.Session).Path()
		return hint.Add(text, fmt.Sprintf("run zorilla attach %s on the machine that has started it, or delete %s on %s", w.Session, dir, h.Name))
	}
	if err != nil || run.Running {
		return ""
	}

	discard := fmt.Sprintf("discard them with zorilla gc %s", w.Session)
	if len(record.WaitingJobs(run)) == 0 {
		return hint.Add(text, discard)
	}
	return hint.Add(text, fmt.Sprintf("download them with zorilla attach %s, or %s", w.Session, discard))
}
