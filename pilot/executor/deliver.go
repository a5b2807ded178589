package executor

import (
	"errors"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// deliveryBackoff paces the attempts to deliver results to an output directory, which may be full for hours.
var deliveryBackoff = backoff.Policy{First: time.Second, Max: time.Minute}

var errNoHub = errors.New("the pilot has no connection to the hub of its site")

// A delivery moves the results of successful programs to the job's output directory, if that is at this pilot's site.
// They then need neither the launcher nor this host's disk. The set is reported as usual, and the launcher has the hub
// download whatever was not delivered.
type delivery struct {
	results *resultSet
	root    *os.Root // the directory of the files
	out     *wire.SiteOut
	units   []wire.OutUnit
}

// start begins the delivery, unless there is nothing to deliver. The results must not have been reported yet.
func (d delivery) start() {
	r := d.results
	isHere := d.out != nil && d.out.Site == r.x.Site
	isComplete := r.files != nil && r.files.Lost == 0
	if !isHere || !isComplete || len(d.units) == 0 {
		return
	}

	r.tried = make(chan struct{})
	r.x.running.Go(func() {
		tried := sync.OnceFunc(func() { close(r.tried) })
		defer tried()
		for wait := deliveryBackoff.First; r.x.deliveries.Acquire(r.ctx, 1) == nil; wait = deliveryBackoff.Next(wait) {
			err := d.try()
			r.x.deliveries.Release(1)
			tried()
			if err == nil {
				d.removeDelivered()
				return
			}
			r.log.Info("cannot deliver results to the output directory", "error", err)
			backoff.Sleep(r.ctx, wait)
		}
	})
}

func (d delivery) try() error {
	r := d.results
	hubs := make(chan wire.NodeID, 1)
	if err := r.x.Agent.Call(r.ctx, func(_ mono.Instant, n *core.Node) { hubs <- n.AllowOwnHub(r.id.Job) }); err != nil {
		return err
	}
	hub := <-hubs
	if hub.IsZero() {
		return errNoHub
	}

	name := r.files.Set.Name()
	set := &wire.OutSet{Job: r.id.Job, Root: name.Root, Times: name.Times, Units: d.units}
	reply, err := transport.Call[wire.OutReply](r.ctx, r.x.Agent, hub, wire.StreamDeliver, set)
	if err == nil && reply.Error != "" {
		err = errors.New(reply.Error)
	}
	return err
}

// removeDelivered removes the delivered files that the launcher will not download. The set still lists them.
func (d delivery) removeDelivered() {
	r := d.results
	ofTasks := !d.results.id.IsWorker()
	globs, err := glob.ParseList(d.out.Wanted)
	if err != nil {
		return
	}
	isWanted := staging.LogsAnd(globs, ofTasks)
	r.isWanted.Store(&isWanted)
	delivered := make(map[string]bool, len(d.units))
	for _, unit := range d.units {
		delivered[strconv.FormatUint(uint64(unit.Index), 10)] = true
	}

	linked := r.files.Set.Reach(isWanted)
	for f := range r.files.Set.All() {
		task, _, _ := strings.Cut(f.Path, "/")
		isDelivered := !ofTasks || delivered[task]
		isDownloaded := isWanted(f.Path) || linked.Has(f.Path)
		if f.Size > 0 && isDelivered && !isDownloaded {
			d.root.Remove(f.Path) // a leftover is removed with the set
		}
	}
}
