package world

import (
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

func TestSleepingLauncherMustNotAct(t *testing.T) {
	for name, act := range map[string]func(*Launch, *Process){
		"event": func(l *Launch, p *Process) { l.observe(p, record.Event{Data: record.Noted{}}) },
		"login": func(_ *Launch, p *Process) {
			sshBackend{p}.Open(p.ctx, gat.Target{URL: &url.URL{Host: "lab"}})
		},
		"cloud": func(_ *Launch, p *Process) { cloudLogin{client: p}.begin(p.ctx) },
		"file":  func(_ *Launch, p *Process) { check(os.WriteFile(filepath.Join(p.machine.dir, "new"), nil, 0o600)) },
	} {
		t.Run(name, func(t *testing.T) {
			r := Try(t, func(w *World) {
				w.Host("lab", 1)
				run := w.Start(Job{Takes: 10 * time.Second})
				run.AwaitStarts(1)
				time.AfterFunc(time.Second, func() { act(run, run.Launcher()) })
				w.CloseLaptop(2 * time.Second)
				run.Succeeds()
			})
			if len(r.Broken) != 1 {
				t.Errorf("got the breaches %v, want one", r.Broken)
			}
		})
	}
}
