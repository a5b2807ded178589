package provision

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Bounds on submissions.
const (
	submitTimeout = 2 * time.Minute
	submitHalt    = 3 * time.Second // for a submission under way when the run ends
	maxBatchToken = 64              // submissions whose pilots may still join for the first time
	joinsPerPilot = 3               // a scheduler may run a job again
)

// submit submits n pilots, unless it finds the jobs of a submission that is in doubt.
func (b *queueSite) submit(ctx context.Context, n int, d doubt) {
	b.r.awaitRentedHub(ctx)
	// A submission under way may finish when the run ends: its jobs must be known.
	sctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), submitTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(submitHalt, cancel) })
	defer stop()
	ids, err := b.findLost(sctx, d)
	each := d.each
	if err == nil {
		d = doubt{}
	}
	if err == nil && len(ids) == 0 && ctx.Err() == nil {
		if b.head == nil {
			ids, each, err = b.submitApart(ctx, sctx, n)
		} else {
			ids, each, err = b.trySubmit(ctx, sctx, n, newToken(wire.RolePilot, joinsPerPilot*n))
		}
		if errors.Is(err, gat.ErrUnsure) {
			d = doubt{time.Now(), each}
		}
	}
	b.call(func(l *queueLoop) {
		l.submitting, l.doubt = false, d
		l.submitted(ids, each, b.r.request.Located(err))
	})
}

// submitted takes the result of a submission, which may have succeeded in part.
func (l *queueLoop) submitted(ids []gat.JobID, each int, err error) {
	now := time.Now()
	l.queue.Submitted(now, ids, each)
	l.follow(ids, each)
	if err == nil || l.r.p.work.Err() != nil {
		return
	}
	l.r.deps.Log.Info("not submitted", "site", l.r.site.Name, "error", err)
	if errors.Is(err, gat.ErrDetached) || errors.Is(err, gat.ErrClosed) {
		l.queue.Postpone(now)
		return
	}
	class := gat.ClassOf(err)
	l.queue.Refused(now, err, class == gat.Invalid || class == gat.Denied || class == gat.NotFound)
}

// trySubmit submits n pilots in jobs of so many each. The ledger knows of them before
// the scheduler does.
func (b *queueSite) trySubmit(ctx, sctx context.Context, n int, t wire.Token) (ids []gat.JobID, each int, err error) {
	r := b.r
	spec := b.job(n)
	each = n / spec.Count
	b.asked.Store(int64(spec.Resources.Walltime))
	if err := b.equip(ctx, &spec, t); err != nil {
		return nil, each, err
	}
	seq, err := r.Record(record.KindJob, "", record.What{Name: spec.Name})
	if err != nil {
		return nil, each, err
	}
	answered := b.expectAnswer()
	ids, err = r.gat.Submit(sctx, spec)
	answered()
	switch {
	case len(ids) > 0:
		err = errors.Join(err, r.deps.Run.Ledger.Confirm(seq, func(w *record.What) { w.Jobs = jobTexts(ids) }))
	case err != nil && gat.ClassOf(err) != gat.Transient && sctx.Err() == nil:
		err = errors.Join(err, r.deps.Run.Ledger.Remove(seq, "refused by the scheduler"))
	}
	return ids, each, err
}

// admit lets pilots join with a token. The site's hub admits them, or this node if they come
// through the scheduler or a public hub.
func (b *queueSite) admit(ctx context.Context, t wire.Token, inside bool) error {
	if inside {
		return b.r.admit(t)
	}
	if err := b.r.admitAnywhere(t); err != nil || b.head == nil {
		return err
	}
	return b.r.deps.Node.Call(ctx, func(now time.Duration, n *core.Node) {
		// Read here, so that an older list never replaces a newer one.
		var tokens []wire.Token
		b.call(func(l *queueLoop) { tokens = slices.Clone(l.tokens) })
		n.Admit(now, b.r.site.Name, tokens)
	})
}

// addToken notes the token of a new submission and returns the submission's number.
func (l *queueLoop) addToken(t wire.Token) int {
	l.tokens = append(l.tokens, t)
	l.tokens = l.tokens[max(0, len(l.tokens)-maxBatchToken):]
	l.submissions++
	return l.submissions
}

// equip gives a submission its command and a boot record with a token.
// The record goes into the shared directory, or else travels with the job.
func (b *queueSite) equip(ctx context.Context, spec *gat.JobSpec, t wire.Token) error {
	var number int
	var inside bool // this can change during a run
	b.call(func(l *queueLoop) { number, inside = l.addToken(t), l.inside })
	if err := b.admit(ctx, t, inside); err != nil {
		return err
	}
	spec.Resources.Inside = inside
	boot := b.r.bootRecord(wire.RolePilot)
	boot.Scratch = b.r.site.Scratch
	if b.gpusChosen {
		boot.GPUModel = ""
	}
	if inside {
		boot.Socket = insideSocket
	} else {
		for _, address := range b.addresses {
			boot.Hubs = append(boot.Hubs, "tcp:"+address)
		}
		boot.Hubs = b.r.withPublicHubs(boot.Hubs)
	}
	if b.shared == nil {
		binary, err := b.r.deps.Binaries.Find(ctx, b.platform)
		if err != nil {
			return gat.AtSite(b.r.site.Name, err)
		}
		program := host.Program{Digest: binary.Digest, Wait: b.r.patience()}
		if !inside {
			program.Hubs, program.Name = slices.Concat(b.addresses, b.r.publicHubs(b.platform)), b.r.cfg.BinaryName
			if len(program.Hubs) == 0 {
				return &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Site: b.r.site.Name, Err: fmt.Errorf("no public hub has the pilot for %s", b.platform),
					Hint: "write public at a site of that platform; a cloud with public_hub needs --max-cost, and a type of that platform"}
			}
		}
		data, err := b.r.encodeBoot(boot, t)
		if err != nil {
			return err
		}
		startFromFiles(spec, b.r.cfg.Session, program, data)
		return nil
	}
	if boot.Keep = true; boot.Socket == "" {
		boot.HubsFile = b.hubsFile()
	}
	if b.shared == b.head.Host {
		boot.Scratch = "" // that directory is shared; what a pilot makes is its node's alone
	}
	data, err := b.r.encodeBoot(boot, t)
	if err != nil {
		return err
	}
	file := path.Join(b.shared.SessionDir(b.r.cfg.Session), b.r.fileName(bootName, number))
	if err := b.head.Gat.Put(ctx, file, 0o600, bytes.NewReader(data)); err != nil {
		return gat.AtSite(b.r.site.Name, err)
	}
	startFromShared(spec, b.r.cfg.Session, b.shared.Binary, file, b.stderrFile())
	return nil
}

// startFromFiles makes a job carry its boot record and a small script that fetches the pilot binary.
func startFromFiles(spec *gat.JobSpec, session wire.SessionID, program host.Program, bootRecord []byte) {
	spec.Files = []gat.JobFile{program.File(), {Name: "boot", Mode: 0o600, Data: bootRecord}}
	spec.Argv = []string{"./" + host.StartName, "agent", string(session), "boot"}
}

// startFromShared makes a job start the pilot from files in a shared directory.
func startFromShared(spec *gat.JobSpec, session wire.SessionID, binary, bootFile, stderrFile string) {
	spec.Argv = []string{binary, "agent", string(session), bootFile}
	spec.Stderr = stderrFile
}

// doubtTime is how long a scheduler may still be at a submission whose answer was lost.
const doubtTime = 10 * time.Second

// A doubt is about a submission whose answer was lost: its jobs may be in the queue.
type doubt struct {
	since time.Time // zero: there is none
	each  int       // pilots of each of its jobs
}

// findLost looks for the jobs of a submission whose answer was lost: they have the session's
// name, and the loop does not know them. This may take a minute, since all runs share one listing.
func (b *queueSite) findLost(ctx context.Context, d doubt) (ids []gat.JobID, err error) {
	if d.since.IsZero() {
		return nil, nil
	}
	r := b.r
	settled := doubtTime
	if r.cfg.Poll > 0 {
		settled = min(settled, r.cfg.Poll)
	}
	found, err := r.gat.Find(ctx, jobName(b.r.cfg.Session), d.since.Add(settled))
	if err != nil && !errors.Is(err, gat.ErrCannot) {
		return nil, fmt.Errorf("look for jobs of a submission whose answer was lost: %w", err)
	}
	b.call(func(l *queueLoop) {
		for _, st := range found {
			if !l.queue.Knows(st.ID) {
				ids = append(ids, st.ID)
			}
		}
	})
	if err := b.recordFound(ids); err != nil {
		return nil, err
	}
	r.deps.Log.Info("jobs found of a submission whose answer was lost", "site", r.site.Name, "jobs", len(ids))
	return ids, nil
}

// recordFound enters jobs into the ledger that are in the queue already.
func (b *queueSite) recordFound(ids []gat.JobID) error {
	if len(ids) == 0 {
		return nil
	}
	seq, err := b.r.Record(record.KindJob, "", record.What{Name: jobName(b.r.cfg.Session), Jobs: jobTexts(ids)})
	if err != nil {
		return err
	}
	return b.r.deps.Run.Ledger.Confirm(seq, nil)
}

func jobTexts(ids []gat.JobID) (texts []string) {
	for _, id := range ids {
		texts = append(texts, string(id))
	}
	return texts
}
