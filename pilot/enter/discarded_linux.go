package enter

import (
	"fmt"
	"os"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/internal/discarded"
)

// reportTimeout limits the search for discarded files, with which the program's remaining processes can interfere.
const reportTimeout = 10 * time.Second

// openReport opens the file s.Discarded. It returns nil if there is nothing to report.
func (s Spec) openReport() (*os.File, error) {
	if s.Discarded == "" || !s.Overlayfs {
		return nil, nil
	}
	report, err := os.OpenFile(s.Discarded, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return nil, fmt.Errorf("open the report of discarded files: %w", err)
	}
	return report, nil
}

// reportDiscarded appends the names of the files in a writable layer to report.
func reportDiscarded(report *os.File, layer *os.Root) {
	// The calling goroutine is locked to a thread whose Landlock rules do not cover the layer, so use another one.
	done := make(chan struct{})
	go func() { // ends with this process
		defer close(done)
		files := discarded.Find(layer.FS(), "/", time.Time{}, nil)
		_ = discarded.Write(report, files) // a missing warning must not change the program's exit status
	}()

	select {
	case <-done:
	case <-time.After(reportTimeout):
	}
}
