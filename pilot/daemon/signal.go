package daemon

import (
	"os"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// signals carries the signals that ask this process to end, and those by which schedulers
// wake it or warn that its wall time ends soon. SIGHUP is ignored: an agent outlives its login.
type signals chan os.Signal

// catchSignals catches signals until release is called. Call it before creating anything that needs cleanup.
func catchSignals(sys system.Processes) (s signals, release func()) {
	s = make(signals, 8)
	return s, sys.Notify(s, slices.Concat(warningSignals(), terminationSignals(), resumeSignals())...)
}

// dispatch calls f for each of the first two termination signals, including signals that were caught before
// the call. The argument before is the number of previous termination signals. It calls warned for each
// warning signal, of which schedulers may send several, and resumed for each SIGCONT. No function is called
// after stop returns.
func (s signals) dispatch(f func(name string, before int), warned func(name string), resumed func()) (stop func()) {
	quit := make(chan struct{})
	var wg sync.WaitGroup

	wg.Go(func() {
		for before := 0; before < 2; {
			select {
			case got := <-s:
				switch {
				case slices.Contains(resumeSignals(), got):
					resumed()
				case slices.Contains(warningSignals(), got):
					warned(got.String())
				default:
					f(got.String(), before)
					before++
				}
			case <-quit:
				return
			}
		}
	})

	return func() {
		close(quit)
		wg.Wait()
	}
}
