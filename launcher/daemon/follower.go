package daemon

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages"
)

// A follower is a command's side of one request. Any of its first fields may be zero.
type follower struct {
	events    func(record.Event)
	ask       record.AskFunc
	packages  *packages.Packages
	stop      runner.Stopper
	cancelled <-chan struct{} // means the same as stop.Now

	*conn
	mu  sync.Mutex // one event at a time
	run string
}

// follow takes events and answers calls until the last message.
func (f *follower) follow() (message, error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	wg.Go(func() { f.passStop(ctx) })
	withdraw := make(map[int]context.CancelFunc)
	for {
		m, err := f.receive()
		switch {
		case err != nil, m.Info != nil, m.Result != nil:
			return m, err
		case m.Output != nil:
			f.event(record.Event{Time: m.Output.Time, Run: m.Output.Run, Data: m.Output.Data})
		case m.Event != nil:
			if e, err := record.DecodeEvent(m.Event); err == nil {
				f.event(e)
			}
		case m.Call != nil:
			ctx, cancel := context.WithCancel(ctx)
			withdraw[m.Call.Number] = cancel
			wg.Go(func() {
				text, err := f.answer(ctx, m.Call)
				f.tell(message{Answer: &answer{m.Call.Number, text, textOf(err)}})
			})
		case withdraw[m.Withdraw] != nil:
			withdraw[m.Withdraw]()
		}
	}
}

func (f *follower) passStop(ctx context.Context) {
	for graceful := f.stop.Graceful; ; graceful = nil {
		select {
		case <-graceful:
			f.tell(message{Stop: true})
			continue
		case <-f.stop.Now:
		case <-f.cancelled:
		case <-ctx.Done():
			return
		}
		f.tell(message{Stop: true, Now: true})
		return
	}
}

func (f *follower) event(e record.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.run = cmp.Or(f.run, e.Run)
	if e.Run = f.run; f.events != nil {
		f.events(e)
	}
}

func (f *follower) answer(ctx context.Context, q *call) (string, error) {
	switch {
	case q.Platform != "" && f.packages != nil:
		_, err := f.packages.Prepare(ctx, q.Platform, q.Lacks, func(doing string) {
			f.event(record.Event{Time: time.Now(), Data: record.PackagesFound{From: f.packages.From(), Doing: doing}})
		})
		return "", err
	case f.ask != nil:
		return f.ask(ctx, q.Site, q.Question, q.Secret)
	}
	return "", errors.New("nobody can be asked")
}
