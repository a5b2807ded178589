package sweep

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

// How long a command that changes a run waits for the confirmation of the sites, and how often it checks for that.
const (
	confirmWait = 1200 * time.Millisecond
	confirmPoll = 10 * time.Millisecond
)

// AwaitConfirmation waits a moment until unaware returns no sites, and returns its last result.
func AwaitConfirmation(ctx context.Context, unaware func(context.Context) []string) []string {
	deadline := time.Now().Add(confirmWait)
	for {
		sites := unaware(ctx)
		isOver := len(sites) == 0 || !time.Now().Before(deadline)
		if isOver || !backoff.Sleep(ctx, confirmPoll) {
			return sites
		}
	}
}
