package vm

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// consoleMemory is how many bytes of a console's output are retained.
const consoleMemory = 16 << 10

// escapeSequence matches the sequences with which firmware and systemd control a terminal.
var escapeSequence = lazyregexp.New(`\x1b(\[[0-9;?=!]*[a-zA-Z]|.)`)

// A console retains the end of a VM's or QEMU's output. It is safe for concurrent use.
type console struct {
	mu   sync.Mutex
	text []byte

	active atomic.Bool // set by every write
}

func (c *console) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.active.Store(true)
	c.text = append(c.text, p...)
	if len(c.text) > 2*consoleMemory {
		c.text = append(c.text[:0], c.text[len(c.text)-consoleMemory:]...)
	}
	return len(p), nil
}

// awaitTimeout waits for timeout, and then for further fifths of it in which the console is written to. It waits at
// most three times the timeout. It reports false if ctx has ended first.
func (c *console) awaitTimeout(ctx context.Context, timeout time.Duration) (waited time.Duration, expired bool) {
	const parts = 5
	for i := 1; backoff.Sleep(ctx, timeout/parts); i++ {
		wasActive := c.active.Swap(false)
		if (i >= parts && !wasActive) || i == 3*parts {
			return timeout * time.Duration(i) / parts, true
		}
	}
	return 0, false
}

// tail returns the last lines that are not empty, in at most limit bytes. Each line begins with a newline and an
// indentation.
func (c *console) tail(limit int) (text string) {
	const maxLine = 120 // characters
	c.mu.Lock()
	defer c.mu.Unlock()
	plain := escapeSequence.ReplaceAllString(string(c.text), "")
	lines := strings.FieldsFunc(plain, func(r rune) bool { return r == '\n' || r == '\r' })
	for i := len(lines) - 1; i >= 0; i-- {
		line := []rune(strings.TrimSpace(printable(lines[i])))
		if len(line) == 0 {
			continue
		}
		longer := "\n  | " + string(line[:min(len(line), maxLine)]) + text
		if len(longer) > limit {
			break
		}
		text = longer
	}
	return text
}
