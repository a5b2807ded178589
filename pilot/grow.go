package pilot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/hub/grow"
)

// Limits of the commands of grow orders.
const (
	growPatience = 30 * time.Second // for a command
	maxGrowOut   = 256 << 10        // bytes that it prints
	growTick     = 5 * time.Second  // at most, between looks at the site
)

// A grower runs, on a hub's host, the commands of the launcher's grow order.
type grower struct {
	mu      sync.Mutex   // held while a command runs, so that a report has its outcome
	now     *grow.Growth // nil: there was no order yet
	managed bool         // the hub has managed a sweep since the launcher was heard
	closed  bool         // no more orders are taken
	ticks   sync.WaitGroup
}

// serveGrow accepts a launcher's grow order, if it is new, and reports what the hub has done so far.
// It first waits for a scheduler command that is running.
func (r *daemon) serveGrow(ctx context.Context, _ transport.Peer, o *wire.GrowOrder) *wire.Grown {
	g := &r.grow
	g.mu.Lock()
	defer g.mu.Unlock()
	if o.Seq > 0 && !g.closed && (g.now == nil || o.Seq > g.now.Order.Seq) {
		first := g.now == nil
		g.now = grow.New(clock.Now(), *o)
		r.saveGrowth()
		if first {
			g.ticks.Go(func() { r.followOrders(r.ctx) })
		}
		r.log.Info("grow order", "seq", o.Seq, "pilots", o.Pilots, "most", o.Most, "jobs", len(o.Jobs))
	}
	if v, err := r.siteView(ctx); err == nil && g.now != nil {
		g.now.See(*v)
	}
	return g.now.Report()
}

// followOrders runs the commands of orders until the agent leaves.
func (r *daemon) followOrders(ctx context.Context) {
	r.stocks.Ordered()
	for ctx.Err() == nil {
		every := r.growStep(ctx)
		if !backoff.Sleep(ctx, min(max(every/8, 50*time.Millisecond), growTick)) {
			return
		}
	}
}

// siteView returns what the hub knows of its site now.
func (r *daemon) siteView(ctx context.Context) (*grow.View, error) {
	v := &grow.View{Joined: make(map[string]bool)}
	err := r.agent.Call(ctx, func(now time.Duration, n *core.Node) {
		s := n.Stats(now)
		v.Now, v.Quiet, v.Work, v.Manages = now, n.LauncherQuiet(now), s.Jobs > 0, s.Manages > 0
		if r.stocks.Complete() {
			v.Mandated = s.Pilots
		}
		for _, p := range n.Peers() {
			if p.Role == wire.RolePilot && p.Site == r.boot.Site {
				v.Pilots++
				v.Joined[p.Job] = true
			}
		}
	})
	return v, err
}

// growStep runs the next command, if there is one. It returns how often the order wants a look.
func (r *daemon) growStep(ctx context.Context) time.Duration {
	v, err := r.siteView(ctx)
	g := &r.grow
	g.mu.Lock()
	defer g.mu.Unlock()
	every := g.now.Order.Every
	if err != nil {
		return every
	}
	if v.Quiet >= time.Duration(r.boot.Lease) && !v.Manages {
		if !g.managed {
			return every // more pilots would find no work
		}
		v.Work = false // the mandate has ended
	}
	g.managed = v.Manages || g.managed && v.Quiet >= g.now.Order.Away
	step := g.now.Next(*v)
	text, args := "", []string(nil)
	switch {
	case step.Submit > 0:
		text, args = g.now.Order.Submit, []string{strconv.Itoa(step.Submit)}
		ctx = context.WithoutCancel(ctx) // what is submitted must be known
	case len(step.Cancel) > 0:
		text, args = g.now.Order.Cancel, step.Cancel
	case len(step.Status) > 0:
		text, args = g.now.Order.Status, step.Status
	default:
		return every
	}
	out, err := runScript(ctx, text, args)
	g.now.Ran(step, out, err)
	r.saveGrowth()
	if step.Submit > 0 || len(step.Cancel) > 0 || err != nil {
		r.log.Info("grow command", "submit", step.Submit, "cancel", step.Cancel, "status", len(step.Status), "error", err)
	}
	return every
}

// cancelQueued cancels the session's jobs in the queue, when the session is over: its launcher
// will not come back.
func (r *daemon) cancelQueued() {
	r.grow.mu.Lock()
	r.grow.closed = true
	r.grow.mu.Unlock()
	r.grow.ticks.Wait()
	if r.grow.now == nil {
		return
	}
	for part := range slices.Chunk(r.grow.now.Rest(), grow.MaxBatch) {
		if _, err := runScript(context.Background(), r.grow.now.Order.Cancel, part); err != nil {
			r.log.Warn("jobs not cancelled", "jobs", part, "error", err)
		}
	}
}

// runScript runs a script by /bin/sh with arguments, for no longer than [growPatience].
func runScript(ctx context.Context, text string, args []string) (string, error) {
	ctx, stop := context.WithTimeout(ctx, growPatience)
	defer stop()
	cmd := exec.CommandContext(ctx, "/bin/sh", append([]string{"-s", "--"}, args...)...)
	cmd.Dir = "/"
	cmd.Stdin = strings.NewReader(text)
	out, said := &head{most: maxGrowOut}, &head{most: wire.MaxReason / 2}
	cmd.Stdout, cmd.Stderr = out, said
	cmd.WaitDelay = time.Second
	inGroup(cmd)
	err := cmd.Run()
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("it was ended after %v", growPatience)
	}
	if text := strings.TrimSpace(said.String()); err != nil && text != "" {
		err = fmt.Errorf("%w: %s", err, text)
	}
	if err == nil && out.over {
		err = errors.New("it printed too much")
	}
	return out.String(), err
}

// A head keeps the first bytes of what is written to it.
type head struct {
	text bytes.Buffer
	most int
	over bool
}

func (h *head) String() string { return h.text.String() }

// Write implements io.Writer.
func (h *head) Write(p []byte) (int, error) {
	keep := min(len(p), h.most-h.text.Len())
	h.over = h.over || keep < len(p)
	h.text.Write(p[:keep])
	return len(p), nil
}

// A hub saves its grow order in a file beside its socket. After a crash the next hub
// follows the order, and can tell what was done. The file holds the time of the order by the
// wall clock, the order, and what was done.

// maxKept is the size of that file at most, in bytes.
const maxKept = 2*wire.MaxFrame + 64

// growthFile is where a hub saves its grow order; empty for a hub without a socket.
func (r *daemon) growthFile() string {
	if r.boot.Socket == "" {
		return ""
	}
	return filepath.Join(r.dir.Path, r.boot.Socket+".grow")
}

// saveGrowth saves the order and what was done. The grower's lock is held.
func (r *daemon) saveGrowth() {
	path := r.growthFile()
	if path == "" {
		return
	}
	var text bytes.Buffer
	err := r.grow.now.Write(&text, clock.Now(), time.Now())
	if err == nil {
		err = replaceFile(path, text.Bytes())
	}
	if err != nil {
		r.log.Warn("grow order not saved", "error", err)
	}
}

// resumeGrowth follows the order of an earlier hub.
func (r *daemon) resumeGrowth() {
	path := r.growthFile()
	if path == "" {
		return
	}
	f, err := os.OpenFile(path, os.O_RDONLY|sessiondir.OpenNoFollow|openNoWait, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var old *grow.Growth
	if err == nil {
		old, err = grow.Read(io.LimitReader(f, maxKept), clock.Now(), time.Now())
		f.Close()
	}
	if err != nil {
		r.log.Warn("grow order not read", "error", err)
		return
	}
	g := &r.grow
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.now != nil || g.closed {
		return // a newer one was quicker
	}
	g.now = old
	g.ticks.Go(func() { r.followOrders(r.ctx) })
	r.log.Info("grow order of an earlier hub", "seq", old.Order.Seq, "submitted", old.Done.Submitted, "cancelled", old.Done.Cancelled)
}
