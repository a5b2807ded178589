package pilot

import (
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
)

// signals carries the signals that ask this process to end, and those by which schedulers
// wake it or warn that its wall time ends soon. SIGHUP is ignored: an agent outlives its login.
type signals chan os.Signal

// catchSignals starts to catch signals. Call it before creating anything that needs cleanup.
func catchSignals() signals {
	signal.Ignore(syscall.SIGHUP)
	s := make(signals, 8)
	signal.Notify(s, slices.Concat(warningSignals(), terminationSignals(), resumeSignals())...)
	return s
}

// release restores the default handling of the signals.
func (s signals) release() { signal.Stop(s) }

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
