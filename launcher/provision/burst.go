package provision

import (
	"log/slog"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// Limits on the warnings about single pilots. One preemption or scancel can end a whole job array.
const (
	maxBurst    = 4 // warnings of one kind in burstPeriod
	burstPeriod = time.Minute
)

// A burst limits one kind of warning. It is safe for concurrent use.
type burst struct {
	mu    sync.Mutex
	since time.Time
	count int
}

// warn emits a warning, unless there have just been too many of its kind. The omitted ones go to the log.
func (b *burst) warn(status *reporter, log *slog.Logger, code record.WarningCode, text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.since) >= burstPeriod {
		b.since = time.Now()
		b.count = 0
	}

	b.count++
	switch {
	case b.count < maxBurst:
		status.warnWithCode(code, text)
	case b.count == maxBurst:
		status.warnWithCode(code, text+"; further warnings like this are omitted for a minute")
	default:
		log.Info("omitted a warning", "text", text)
	}
}
