package daemon

import (
	"context"
	"os"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

const (
	noticeInterval = time.Second
	noticeGrace    = 100 * time.Second     // time to leave after a stop notice; a cloud provider warns two minutes before it reclaims an instance
	finishGrace    = 1000 * 24 * time.Hour // time for running workers to finish; effectively unlimited, because the wall time ends first
)

// watchNotices polls the StopFile and FinishFile of the pilot's startup configuration. A reason in
// StopFile makes the pilot leave within noticeGrace. A reason in FinishFile makes it leave once its
// running workers have finished.
func (d *daemon) watchNotices(ctx context.Context) {
	for finishing := false; d.boot.StopFile+d.boot.FinishFile != "" && backoff.Sleep(ctx, noticeInterval); {
		if reason := readNotice(d.boot.StopFile); !reason.IsZero() {
			d.drainWithin(reason, noticeGrace)
			return
		}
		if reason := readNotice(d.boot.FinishFile); !reason.IsZero() && !finishing {
			finishing = true
			d.agent.Do(func(now mono.Instant, n *core.Node) { n.Drain(now, reason, finishGrace) })
		}
	}
}

// readNotice returns the reason whose code is in a file. It returns the zero Reason if the file is
// missing or empty. Content that is not a code becomes the detail of the reason.
func readNotice(path string) wire.Reason {
	data, _ := os.ReadFile(path)
	text := strings.TrimSpace(string(data))
	reason := wire.Reason{Code: wire.ReasonCode(text)}
	if reason.Validate() != nil {
		return wire.ErrorReason(text)
	}
	return reason
}
