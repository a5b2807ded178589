package testbed

import "context"

// Start starts a farm that the caller must close.
var Start = start

// StartWAN starts a WAN that the caller must close.
func StartWAN(ctx context.Context, places []Place) (*WAN, error) {
	w := &WAN{Net: newNet()}
	if err := w.layOut(places); err != nil {
		return nil, err
	}
	return w.start(ctx)
}

// NoLeftoversWithin is NoLeftovers with a custom timeout, for tests that expect it to fail.
var NoLeftoversWithin = (*Host).noLeftoversWithin
