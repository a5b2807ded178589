package pilot

import (
	"context"
	"os"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

const (
	noticeEvery = time.Second
	noticeLeft  = 100 * time.Second     // a provider warns two minutes before it takes an instance back
	finishGrace = 1000 * 24 * time.Hour // the wall time ends sooner
)

// followNotices has the pilot leave when one of the boot record's two files says so.
func (r *daemon) followNotices(ctx context.Context) {
	read := func(path string) string {
		text, _ := os.ReadFile(path)
		return strings.TrimSpace(string(text))
	}
	for finishing := false; r.boot.StopFile+r.boot.FinishFile != "" && backoff.Sleep(ctx, noticeEvery); {
		if reason := read(r.boot.StopFile); reason != "" {
			r.vacate(reason, noticeLeft)
			return
		}
		if reason := read(r.boot.FinishFile); reason != "" && !finishing {
			finishing = true
			r.agent.Do(func(now time.Duration, n *core.Node) { n.Drain(now, reason, finishGrace) })
		}
	}
}
