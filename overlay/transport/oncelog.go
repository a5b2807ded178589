package transport

import (
	"errors"
	"log/slog"
	"net"
	"sync"
)

// onceLog logs each warning text once for each remote host, and at most maxTexts texts for each kind and
// host. A client that retries for hours therefore cannot fill the disk.
type onceLog struct {
	log  *slog.Logger
	mu   sync.Mutex
	seen map[string]int // the warning texts already logged, and the number of texts logged for each kind of warning and remote host
}

// Limits of an onceLog. At maxSeen entries, it forgets all of them.
const (
	maxSeen  = 512
	maxTexts = 8 // different warning texts logged for each kind of warning and remote host
)

func newOnceLog(log *slog.Logger) *onceLog {
	return &onceLog{log: log, seen: make(map[string]int)}
}

func (o *onceLog) warn(what string, c net.Conn, err error) {
	from := "pipe"
	if a := c.RemoteAddr(); a != nil {
		from = a.String()
		if host, _, e := net.SplitHostPort(from); e == nil {
			from = host
		}
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err // drop the addresses, whose ports differ every time
	}
	if o.first(what+"\x00"+from, err.Error()) {
		o.log.Warn(what, "from", from, "err", err)
	}
}

// first reports whether a warning should be logged: its text must be new for its kind, and that kind must
// have fewer than maxTexts logged texts.
func (o *onceLog) first(kind, text string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	key := kind + "\x00" + text
	if o.seen[key] > 0 || o.seen[kind] >= maxTexts {
		return false
	}
	if len(o.seen) >= maxSeen {
		clear(o.seen)
	}
	o.seen[key]++
	o.seen[kind]++
	return true
}
